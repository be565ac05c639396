import { lookup } from 'node:dns/promises'
import { type AddressInfo, isIP, isIPv6 } from 'node:net'
import { networkInterfaces } from 'node:os'
import { EpaxosError } from '../errors.ts'
import type { HostAddress, LookUp } from './resolver.ts'

/** What both sides of a WebSocket link share. */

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
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:/?#@[\]\\]+)):(\d{1,5})$/.exec(text)
  const port = Number(match?.[3])
  const isBroken = match?.[1] !== undefined && !isIPv6(match[1])
  if (match === null || isBroken || port > 65535)
    throw new EpaxosError('configuration', `not an address HOST:PORT: ${text}`)
  return { host: (match[1] ?? match[2]) as string, port }
}

/** `HOST:PORT`, as {@link parseAddress} reads it. */
export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/**
 * The URL of the peer port at an address, `HOST:PORT`. Throws an `EpaxosError` with code `configuration` if there is
 * none.
 */
export function peerUrl(address: string, scheme: 'ws' | 'wss' = 'ws'): string {
  const parsed = parseAddress(address)
  const url = `${scheme}://${formatAddress(parsed)}${PEER_PATH}`
  if (parsed.port > 0 && URL.canParse(url)) return url
  throw new EpaxosError('configuration', `not an address to dial: ${address}`)
}

/** A server of Node.js. The types of this package need none of Node's, which its users may not have. */
interface Listener {
  once(event: 'error', failed: () => void): unknown
  removeAllListeners(event: 'error'): unknown
  listen(where: { readonly host: string; readonly port: number; readonly exclusive: true }, done: () => void): unknown
  address(): unknown
}

/** Listens, and returns the port: the one that the system chose, for port 0. Rejects with code `configuration`. */
export async function listen(server: Listener, { host, port }: Address): Promise<number> {
  const here = await listeningHost(host)
  return await new Promise((resolve, reject) => {
    server.once('error', () => reject(cannotListen({ host, port })))
    server.listen({ host: here, port, exclusive: true }, () => {
      server.removeAllListeners('error')
      resolve((server.address() as AddressInfo).port)
    })
  })
}

/** What Debian and Ubuntu give to a machine's own name in /etc/hosts: nobody else reaches what listens there. */
const OWN_NAME = '127.0.1.1'

/**
 * The host to listen on for one by which others know this machine. Instead of {@link OWN_NAME} it is another address,
 * or all addresses if that is the only one.
 */
export async function listeningHost(host: string, lookUp: LookUp = systemLookUp): Promise<string> {
  if (isIP(host) !== 0 || host === 'localhost') return host
  // Who listens says what is wrong with a name that is not found.
  const addresses = await lookUp(host).catch(() => [])
  const others = addresses.filter(({ address }) => address !== OWN_NAME)
  return others.length === addresses.length ? host : (others[0]?.address ?? anyHost())
}

function systemLookUp(host: string): Promise<readonly HostAddress[]> {
  return lookup(host, { all: true })
}

/** That of IPv6 takes both families, where there is IPv6. */
function anyHost(): string {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? [])
  return all.some(({ family }) => family === 'IPv6') ? '::' : '0.0.0.0'
}

export function cannotListen(address: Address): EpaxosError {
  const why = `cannot listen on ${formatAddress(address)}: in use, not allowed, or not an address of this machine`
  return new EpaxosError('configuration', why)
}
