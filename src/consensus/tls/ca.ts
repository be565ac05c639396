import 'reflect-metadata'
import { randomBytes } from 'node:crypto'
import { isIP } from 'node:net'
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  type Extension,
  KeyUsageFlags,
  KeyUsagesExtension,
  PemConverter,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509'
import { EpaxosError } from '../../core/base/errors.ts'

/** Every client supports this algorithm, and handshakes are much cheaper than with RSA. */
const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const

const SERIAL_BYTES = 16

export interface Issued {
  readonly cert: string
  readonly key: string
}

export interface Validity {
  readonly notBefore: Date
  readonly notAfter: Date
}

export interface IssueOptions extends Validity {
  /** Host names and addresses of the machine; the first one is also the subject. */
  readonly names: readonly string[]
  /** The extended key usages; a replica needs both. Null omits the extension, which allows any usage. */
  readonly usages?: readonly ('server' | 'client')[] | null
}

/** Creates a self-signed CA. */
export async function createCa(name: string, validity: Validity): Promise<Issued> {
  const keys = await newKeys()
  const cert = await X509CertificateGenerator.createSelfSigned({
    ...validity,
    serialNumber: newSerial(),
    name: [{ CN: [name] }],
    signingAlgorithm: ALGORITHM,
    keys,
    extensions: [
      new BasicConstraintsExtension(true, 0, true),
      new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      await SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  })
  return { cert: pemOf(cert), key: await keyText(keys) }
}

/**
 * Issues a certificate and its key. The certificate never outlives the CA. Throws an `EpaxosError` with code
 * `configuration` for a CA that {@link createCa} did not create.
 */
export async function issue(ca: Issued, options: IssueOptions): Promise<Issued> {
  const { names, notBefore, notAfter, usages = ['server', 'client'] } = options
  const { issuer, signingKey } = await signerOf(ca)
  const keys = await newKeys()
  const extensions: Extension[] = [
    new BasicConstraintsExtension(false, undefined, true),
    new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
    new SubjectAlternativeNameExtension(
      names.map((value) => ({ type: isIP(value) > 0 ? ('ip' as const) : ('dns' as const), value })),
    ),
    await AuthorityKeyIdentifierExtension.create(issuer),
    await SubjectKeyIdentifierExtension.create(keys.publicKey),
  ]
  if (usages !== null) extensions.push(new ExtendedKeyUsageExtension(usages.map((usage) => USAGES[usage])))
  const cert = await X509CertificateGenerator.create({
    serialNumber: newSerial(),
    subject: [{ CN: [(names[0] as string).slice(0, MAX_SUBJECT)] }],
    issuer: issuer.subjectName,
    signingKey,
    signingAlgorithm: ALGORITHM,
    publicKey: keys.publicKey,
    notBefore,
    notAfter: notAfter < issuer.notAfter ? notAfter : issuer.notAfter,
    extensions,
  })
  return { cert: pemOf(cert), key: await keyText(keys) }
}

/** X.509 limits the length of a common name. Verifiers use the subject alternative names instead. */
const MAX_SUBJECT = 64

const USAGES = { server: ExtendedKeyUsage.serverAuth, client: ExtendedKeyUsage.clientAuth } as const

async function signerOf({ cert, key }: Issued): Promise<{ issuer: X509Certificate; signingKey: CryptoKey }> {
  try {
    const der = PemConverter.decode(key)[0] as ArrayBuffer
    const signingKey = await crypto.subtle.importKey('pkcs8', der, ALGORITHM, false, ['sign'])
    return { issuer: new X509Certificate(cert), signingKey }
  } catch (cause) {
    const why = 'the CA was not created by `epaxos certs`: issue certificates with the tools of that CA'
    throw new EpaxosError('configuration', why, { cause })
  }
}

function newKeys(): Promise<CryptoKeyPair> {
  return crypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify'])
}

/** X.509 requires a positive serial number. */
function newSerial(): string {
  const bytes = randomBytes(SERIAL_BYTES)
  bytes[0] = ((bytes[0] as number) & 0x7f) | 0x40
  return bytes.toString('hex')
}

function pemOf(certificate: X509Certificate): string {
  return `${certificate.toString('pem')}\n`
}

async function keyText({ privateKey }: CryptoKeyPair): Promise<string> {
  return `${PemConverter.encode(await crypto.subtle.exportKey('pkcs8', privateKey), 'PRIVATE KEY')}\n`
}
