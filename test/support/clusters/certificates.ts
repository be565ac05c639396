import 'reflect-metadata'
import type { KeyObject } from 'node:crypto'
import {
  PemConverter,
  PublicKey,
  SubjectAlternativeNameExtension,
  X509Certificate,
  type X509CertificateCreateParams,
  X509CertificateGenerator,
} from '@peculiar/x509'
import { createCa, type Issued, type IssueOptions, issue, type Validity } from '../../../src/consensus/tls/ca.ts'
import type { TlsFiles } from '../../../src/consensus/tls/credentials.ts'

const DAY_MS = 86_400_000

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const

/** Returns a validity period that starts a day ago and is `days` long. */
export function validFor(days: number): Validity {
  const from = Date.now() - DAY_MS
  return { notBefore: new Date(from), notAfter: new Date(from + days * DAY_MS) }
}

/** A CA for tests. Its certificates and keys are PEM strings. */
export class TestCa {
  readonly ca: string
  readonly #issued: Issued

  private constructor(issued: Issued) {
    this.ca = issued.cert
    this.#issued = issued
  }

  static async make(): Promise<TestCa> {
    return new TestCa(await createCa('test CA', validFor(100)))
  }

  /** The certificate of a replica at these hosts, unless the options say otherwise. */
  async sign(names: readonly string[], options: Partial<IssueOptions> = {}): Promise<TlsFiles> {
    return { ...(await issue(this.#issued, { names, ...validFor(50), ...options })), ca: this.ca }
  }

  /** Returns the renewed CA: the same name and key, with another validity period. */
  async renewed(validity: Validity): Promise<string> {
    const { subjectName, publicKey, extensions } = new X509Certificate(this.ca)
    return this.#certificate({ ...validity, subject: subjectName, publicKey, extensions })
  }

  /** The certificate of a replica at this host, for a key of any kind. */
  async signKey(
    name: string,
    { publicKey, privateKey }: Record<'publicKey' | 'privateKey', KeyObject>,
  ): Promise<TlsFiles> {
    const cert = await this.#certificate({
      ...validFor(50),
      publicKey: new PublicKey(publicKey.export({ type: 'spki', format: 'der' })),
      extensions: [new SubjectAlternativeNameExtension([{ type: 'dns', value: name }])],
    })
    return { cert, key: privateKey.export({ type: 'pkcs8', format: 'pem' }) as string, ca: this.ca }
  }

  async #certificate(parts: Pick<X509CertificateCreateParams, 'subject' | 'publicKey' | 'extensions'> & Validity) {
    const der = PemConverter.decode(this.#issued.key)[0] as ArrayBuffer
    const signingKey = await crypto.subtle.importKey('pkcs8', der, ALGORITHM, false, ['sign'])
    const by = { issuer: new X509Certificate(this.ca).subjectName, signingKey, signingAlgorithm: ALGORITHM }
    return `${(await X509CertificateGenerator.create({ ...parts, ...by, serialNumber: '02' })).toString('pem')}\n`
  }
}
