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
import { EpaxosError } from '../errors.ts'

/** Known to every client; a handshake takes a fraction of what RSA needs. */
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
  /** What it serves for; a replica is both to the others. Null for everything. */
  readonly usages?: readonly ('server' | 'client')[] | null
}

/** Makes an authority, which signs itself. */
export async function newAuthority(name: string, validity: Validity): Promise<Issued> {
  const keys = await newKeys()
  const cert = await X509CertificateGenerator.createSelfSigned({
    ...validity,
    ...{ serialNumber: newSerial(), name: [{ CN: [name] }], signingAlgorithm: ALGORITHM, keys },
    extensions: [
      new BasicConstraintsExtension(true, 0, true),
      new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      await SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  })
  return { cert: pemOf(cert), key: await keyText(keys) }
}

/**
 * Makes a certificate with its key. It never outlives the authority. Throws an `EpaxosError` with code `configuration`
 * for an authority that {@link newAuthority} has not made.
 */
export async function issue(authority: Issued, options: IssueOptions): Promise<Issued> {
  const { names, notBefore, notAfter, usages = ['server', 'client'] } = options
  const { issuer, signingKey } = await signerOf(authority)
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
    ...{ serialNumber: newSerial(), subject: [{ CN: [(names[0] as string).slice(0, MAX_SUBJECT)] }] },
    ...{ issuer: issuer.subjectName, signingKey, signingAlgorithm: ALGORITHM, publicKey: keys.publicKey },
    ...{ notBefore, notAfter: notAfter < issuer.notAfter ? notAfter : issuer.notAfter },
    extensions,
  })
  return { cert: pemOf(cert), key: await keyText(keys) }
}

/** The format has no longer ones; who checks a certificate reads the other names. */
const MAX_SUBJECT = 64

const USAGES = { server: ExtendedKeyUsage.serverAuth, client: ExtendedKeyUsage.clientAuth } as const

async function signerOf({ cert, key }: Issued): Promise<{ issuer: X509Certificate; signingKey: CryptoKey }> {
  try {
    const der = PemConverter.decode(key)[0] as ArrayBuffer
    const signingKey = await crypto.subtle.importKey('pkcs8', der, ALGORITHM, false, ['sign'])
    return { issuer: new X509Certificate(cert), signingKey }
  } catch (cause) {
    const why = 'the authority is not one that `epaxos certs` has made: its own tools sign for it'
    throw new EpaxosError('configuration', why, { cause })
  }
}

function newKeys(): Promise<CryptoKeyPair> {
  return crypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify'])
}

/** Positive, as the format wants it. */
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
