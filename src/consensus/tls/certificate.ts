import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { EpaxosError } from '../errors.ts'

/** The extended key usage of servers. */
const SERVER = '1.3.6.1.5.5.7.3.1'

const BLOCKS = /-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----[^-]+-----END (?:TRUSTED |X509 )?CERTIFICATE-----/g

/** All certificates of a text in PEM, in their order. Throws an `EpaxosError` with code `configuration`. */
export function certificatesIn(pem: string, what: string): X509Certificate[] {
  try {
    const found = (pem.match(BLOCKS) ?? []).map((block) => new X509Certificate(block))
    if (found.length > 0) return found
  } catch (error) {
    throw new EpaxosError('configuration', `the ${what} cannot be read: ${(error as Error).message}`)
  }
  throw new EpaxosError('configuration', `the ${what} holds no certificate`)
}

/** Whether a client that dials the host would take the certificate for that of its server. */
export function namesHost(certificate: X509Certificate, host: string): boolean {
  const name = host.replace(/^\[|\]$/g, '')
  const found = isIP(name) > 0 ? certificate.checkIP(name) : certificate.checkHost(name, { subject: 'never' })
  return found !== undefined
}

/**
 * Whether a certificate that OpenSSL takes from a client is also for servers, as that of a replica is: those of mere
 * clients are not. One without the extension serves for everything.
 */
export function isForServers({ keyUsage }: X509Certificate): boolean {
  return keyUsage === undefined || keyUsage.includes(SERVER)
}

/** Whether this is a text in PEM, not the path of one. */
export function isPem(source: string): boolean {
  return source.includes('-----BEGIN ')
}

/**
 * PEM, which is given as it is or as the path of a file. Throws an `EpaxosError` with code `configuration`.
 * @param what it is, for the error: `certificate`
 */
export function readPem(source: string, what: string): string {
  if (isPem(source)) return source
  let text: string
  try {
    text = readFileSync(source, 'latin1')
  } catch (error) {
    throw new EpaxosError('configuration', `the ${what} cannot be read: ${(error as Error).message}`)
  }
  if (isPem(text)) return text
  throw new EpaxosError('configuration', `${source} is no ${what} in PEM, which begins with -----BEGIN`)
}
