import { X509Certificate } from 'node:crypto'
import { EpaxosError } from '../../core/base/errors.ts'
import { readInput, whyUnreadable } from './read-input.ts'

/** The extended key usage of servers. */
const SERVER = '1.3.6.1.5.5.7.3.1'

const BLOCKS = /-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----[^-]+-----END (?:TRUSTED |X509 )?CERTIFICATE-----/g

/** Parses all certificates in a PEM text, in order. Throws an `EpaxosError` with code `configuration`. */
export function certificatesIn(pem: string, what: string): X509Certificate[] {
  try {
    const found = (pem.match(BLOCKS) ?? []).map((block) => new X509Certificate(block))
    if (found.length > 0) return found
  } catch (error) {
    throw new EpaxosError('configuration', `failed to read the ${what}: ${(error as Error).message}`)
  }
  throw new EpaxosError('configuration', `the ${what} contains no certificate`)
}

/**
 * Whether a client certificate also allows server authentication, as a replica's must and a client-only one does not. A
 * certificate without extended key usage allows everything.
 */
export function isForServers({ keyUsage }: X509Certificate): boolean {
  return keyUsage === undefined || keyUsage.includes(SERVER)
}

/** Whether `source` is PEM text rather than a path. */
export function isPem(source: string): boolean {
  return source.includes('-----BEGIN ')
}

/**
 * Returns PEM text that is given inline or as a file path. Throws an `EpaxosError` with code `configuration`.
 * @param what names the content in error messages, e.g. `certificate`
 */
export function readPem(source: string, what: string, isSecret = false): string {
  if (isPem(source)) return source
  let text: string
  try {
    text = new TextDecoder().decode(readInput(source))
  } catch (error) {
    const why = isSecret ? whyUnreadable(error as Error) : (error as Error).message
    throw new EpaxosError('configuration', `failed to read the ${what}: ${why}`)
  }
  if (isPem(text)) return text
  throw new EpaxosError('configuration', `invalid ${what}: ${source} is not in PEM format (no -----BEGIN line)`)
}
