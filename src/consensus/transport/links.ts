import { lookup } from 'node:dns/promises'
import { type AddressInfo, isIP, isIPv6 } from 'node:net'
import { networkInterfaces } from 'node:os'
import { EpaxosError } from '../../core/base/errors.ts'
import { shownAddress } from '../base/input.ts'
import { accepts } from '../system/accepts.ts'
import type { HostAddress, LookUp } from './resolver.ts'

/** Constants and helpers shared by both ends of a WebSocket link. */

/** The only path of the peer port. */
export const PEER_PATH = '/peer'

/** A link is closed if the other side does not send its part of the handshake in this time. */
export const HANDSHAKE_TIMEOUT_MS = 3000

/** How often each side of an open link pings the other. */
export const PING_INTERVAL_MS = 1000

export interface Address {
  readonly host: string
  readonly port: number
}

/** Reads `HOST:PORT`, including `[IPV6]:PORT`. Throws an `EpaxosError` with code `configuration`. */
export function parseAddress(text: string): Address {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:/?#@[\]\\]+)):(\d{1,5})$/.exec(String(text).trim())
  const port = Number(match?.[3])
  const isBroken = match?.[1] !== undefined && !isIPv6(match[1])
  if (match === null || isBroken || port > 65535)
    throw new EpaxosError('configuration', `invalid address: must be HOST:PORT, got ${shownAddress(text)}`)
  return { host: (match[1] ?? match[2]) as string, port }
}

/** `HOST:PORT`, as {@link parseAddress} reads it. */
export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/** Converts an IPv4-mapped IPv6 address, as reported by a dual-stack socket, to plain IPv4. */
export function plainHost(address: string): string {
  return address.replace(/^::ffff:(?=[\d.]+$)/i, '')
}

/**
 * The URL of the peer port at an address, `HOST:PORT`. Throws an `EpaxosError` with code `configuration` if there is
 * none.
 */
export function peerUrl(address: string, scheme: 'ws' | 'wss' = 'ws'): string {
  const parsed = parseAddress(address)
  const url = `${scheme}://${formatAddress(parsed)}${PEER_PATH}`
  if (parsed.port > 0 && URL.canParse(url)) return url
  throw new EpaxosError('configuration', `invalid peer address: needs a valid host and a nonzero port, got ${address}`)
}

/** A minimal type for a Node.js server, because users of this package may not have the types of Node.js. */
interface Listener {
  on(event: 'connection', accepted: () => void): unknown
  once(event: 'error', failed: () => void): unknown
  removeAllListeners(event: 'error'): unknown
  listen(where: Address & { readonly exclusive: true; readonly backlog: number }, done: () => void): unknown
  address(): unknown
}

/** The connections that may wait to be accepted. Beyond that, the system drops them, and they retry after seconds. */
export const BACKLOG = 4096

/** Listens, and returns the port: the one that the system chose, for port 0. Rejects with code `configuration`. */
export async function listen(server: Listener, { host, port }: Address): Promise<number> {
  const here = await listeningHost(host)
  server.on('connection', () => accepts.count++)
  return await new Promise((resolve, reject) => {
    server.once('error', () => reject(cannotListen({ host, port })))
    server.listen({ host: here, port, exclusive: true, backlog: BACKLOG }, () => {
      server.removeAllListeners('error')
      resolve((server.address() as AddressInfo).port)
    })
  })
}

/** The address that Debian and Ubuntu assign to the local host name in /etc/hosts. Other machines cannot reach it. */
const OWN_NAME = '127.0.1.1'

/**
 * Returns the host to bind for an advertised host name. If the name resolves to {@link OWN_NAME}, this is one of its
 * other addresses, or the wildcard address if it has none.
 */
export async function listeningHost(host: string, lookUp: LookUp = systemLookUp): Promise<string> {
  if (isIP(host) !== 0 || host.toLowerCase() === 'localhost') return host
  // If the name does not resolve, `listen` reports the error.
  const addresses = await lookUp(host).catch(() => [])
  const others = addresses.filter(({ address }) => address !== OWN_NAME)
  return others.length === addresses.length ? host : (others[0]?.address ?? anyHost())
}

function systemLookUp(host: string): Promise<readonly HostAddress[]> {
  return lookup(host, { all: true })
}

/** The wildcard address. The IPv6 one accepts both families, if IPv6 is available. */
function anyHost(): string {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? [])
  return all.some(({ family }) => family === 'IPv6') ? '::' : '0.0.0.0'
}

export function cannotListen(address: Address): EpaxosError {
  const why = `cannot listen on ${formatAddress(address)}: address in use, permission denied, or not a local address`
  return new EpaxosError('configuration', why)
}
