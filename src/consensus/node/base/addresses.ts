import { EpaxosError } from '../../../core/base/errors.ts'
import { MAX_ADDRESS_BYTES } from '../../../core/protocol/membership-bytes.ts'
import { MAX_URL_BYTES } from '../../codec/limits.ts'
import { formatAddress, parseAddress, plainHost } from '../../transport/links.ts'

export { formatAddress, plainHost }

/**
 * Returns the canonical form of a peer address, in which addresses are compared. Throws an `EpaxosError` with code
 * `configuration` if the address cannot be dialled.
 */
export function peerAddress(text: string): string {
  const { host, port } = parseAddress(text)
  const address = formatAddress({ host, port })
  const wrong = (why: string) => new EpaxosError('configuration', `invalid replica address: ${why}, got ${text}`)
  if (port === 0) throw wrong('the port must not be 0')
  if (isAnyHost(host)) throw wrong('must not be a wildcard address')
  if (Buffer.byteLength(address) > MAX_ADDRESS_BYTES) throw wrong(`must be at most ${MAX_ADDRESS_BYTES} bytes long`)
  return address
}

const ANY_HOSTS: ReadonlySet<string> = new Set(['0.0.0.0', '[::]', '[::ffff:0:0]'])

/** Whether `host` is a wildcard address, which can be listened on but not dialled. */
export function isAnyHost(host: string): boolean {
  const url = `http://${host.includes(':') && !host.startsWith('[') ? `[${host}]` : host}`
  // An address has many spellings, such as 0 and [::0]; URL parsing normalises them.
  return URL.canParse(url) && ANY_HOSTS.has(new URL(url).hostname)
}

/** Returns the rule that an advertised URL violates; null if it is valid. */
export function whyNotAdvertised(text: string): string | null {
  const url = URL.canParse(text) ? new URL(text) : null
  if (url === null || !/^(http|ws)s?:$/.test(url.protocol)) return 'must be a URL such as http://db-0.example:7001'
  if (isAnyHost(url.hostname)) return 'the host must not be a wildcard address'
  if (url.username !== '' || url.password !== '' || url.search !== '' || url.hash !== '') {
    return 'must have only a scheme, a host, a port and a path'
  }
  return Buffer.byteLength(text) > MAX_URL_BYTES ? `must be at most ${MAX_URL_BYTES} bytes long` : null
}

export function isLoopback(host: string): boolean {
  return host.toLowerCase() === 'localhost' || host === '::1' || /^127(\.\d{1,3}){3}$/.test(host)
}
