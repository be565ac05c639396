import { unencrypted } from '../../consensus/base/input.ts'
import { assertNames } from '../../consensus/execution/arguments.ts'
import { checkServerIdentity } from '../../consensus/tls/host-check.ts'
import { systemSchedule } from '../../consensus/transport/backoff.ts'
import { type NetLookup, netLookup, Resolver } from '../../consensus/transport/resolver.ts'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { MAX_FRAME_BYTES } from '../../core/codec/primitives/limits.ts'

/** The part of a WebSocket that the client uses: a browser's, or that of the package `ws`. */
export interface Socket {
  binaryType: string
  readonly bufferedAmount: number
  /** Node only: bytes that have arrived, including those of an incomplete message. */
  readonly bytesRead?: number
  send(bytes: Uint8Array): void
  close(): void
  /** Node only: closes at once, without waiting for the other side as {@link close} does. */
  terminate?(): void
  onmessage: ((event: { readonly data: unknown }) => void) | null
  onopen: (() => void) | null
  onclose: (() => void) | null
  /** Only Node provides `error`. */
  onerror: ((event: { readonly error?: Error }) => void) | null
}

/** Each field is PEM text or the path of a PEM file. */
export interface ClientTls {
  /** The trusted CA certificates. Defaults to the system's. */
  readonly ca?: string
  /** A client certificate, for proxies that require one; replicas do not. */
  readonly cert?: string
  readonly key?: string
}

/** The options of the package `ws`. With a mask of zeros, it sends the caller's bytes as they are, without a copy. */
const NODE_OPTIONS = {
  perMessageDeflate: false,
  skipUTF8Validation: true,
  followRedirects: false,
  checkServerIdentity,
  maxPayload: MAX_FRAME_BYTES,
  generateMask: (mask: Uint8Array) => mask.fill(0, 0, 4),
  // If a name has several addresses, the next one is tried after this time: a replica may be far away.
  autoSelectFamily: true,
  autoSelectFamilyAttemptTimeout: 500,
} as const

type NodeWebSocket = new (url: string, options: object) => Socket

/** The DNS resolver shared by all clients of this process, in Node. */
let lookup: NetLookup | null = null

/**
 * Starts opening a WebSocket; its handlers report the outcome. Rejects with code `unreachable` if the socket cannot be
 * created, or `configuration` if `tls` is unusable. Browsers ignore `tls`.
 * @param connected Node only: called after the TCP handshake, and again after the TLS handshake
 */
export async function openSocket(url: string, tls: ClientTls | null, connected: () => void): Promise<Socket> {
  const secure = isNode() && tls !== null ? await secureOptions(url, tls) : {}
  try {
    const NodeWebSocket = isNode() ? await loadPackage(tls !== null) : null
    if (NodeWebSocket !== null) return nodeSocket(NodeWebSocket, url, secure, connected)
    const socket = new WebSocket(url) as unknown as Socket
    socket.binaryType = 'arraybuffer'
    return socket
  } catch (cause) {
    throw new EpaxosError(ErrorCode.unreachable, `failed to connect to ${url}: ${(cause as Error).message}`, { cause })
  }
}

/** The bytes of a message; null for text. */
export function bytesOf(data: unknown): Uint8Array | null {
  if (data instanceof Uint8Array) return data
  return data instanceof ArrayBuffer ? new Uint8Array(data) : null
}

/**
 * Loads the package `ws`, which bundlers for Node include. Returns null if it fails to load and Node's built-in
 * WebSocket (since version 22) will do; the built-in one uses more CPU and does not support the option `tls`.
 *
 * `ws` is CommonJS, so an ESM bundle must define `require` for it: with esbuild, by `createRequire` in a banner.
 */
async function loadPackage(isNeeded: boolean): Promise<NodeWebSocket | null> {
  try {
    const loaded = (await import('ws')).default
    // Cloudflare Workers present themselves as Node, but their bundles have a stub of the package that only throws.
    if (loaded.OPEN === undefined) throw new Error('the package ws is bundled for browsers')
    return loaded as unknown as NodeWebSocket
  } catch (error) {
    if (isNeeded || typeof WebSocket === 'undefined') throw error
    return null
  }
}

/** Throws an `EpaxosError` with code `configuration`, so that a plaintext URL is never mistaken for TLS. */
async function secureOptions(url: string, tls: ClientTls): Promise<object> {
  assertNames('tls', tls, ['ca', 'cert', 'key'], ErrorCode.configuration)
  const { ca, cert, key } = tls
  if (!url.startsWith('wss:')) throw new EpaxosError('configuration', `tls requires wss:// or https://, got ${url}`)
  const read = async (source: string): Promise<string> =>
    source.includes('-----BEGIN ')
      ? source
      : new TextDecoder().decode(await process.getBuiltinModule('node:fs/promises').readFile(source))
  try {
    const given = Object.entries({ ca, cert, key }).filter((part): part is [string, string] => part[1] !== undefined)
    const texts = await Promise.all(given.map(async ([name, source]) => [name, await read(source)] as const))
    const pems = Object.fromEntries(texts)
    return { ...pems, ...(pems.key && { key: unencrypted(pems.key) }), minVersion: 'TLSv1.2' }
  } catch (cause) {
    throw new EpaxosError('configuration', `tls: ${(cause as Error).message}`, { cause })
  }
}

/** The part of Node's `http.ClientRequest` that the client uses. */
interface OpeningRequest {
  once(event: 'socket', listener: (socket: { once(event: string, listener: () => void): void }) => void): void
  end(): void
}

/**
 * Node's built-in modules are loaded with `getBuiltinModule`: browser bundlers would follow an `import`, and some Node
 * bundlers, such as that of Next.js, reject a computed one.
 */
function nodeSocket(NodeWebSocket: NodeWebSocket, url: string, secure: object, connected: () => void): Socket {
  const names = process.getBuiltinModule('node:dns/promises')
  lookup ??= netLookup(new Resolver((host) => names.lookup(host, { all: true }), systemSchedule))
  const finishRequest = (request: OpeningRequest) => {
    request.once('socket', (socket) => {
      socket.once('connect', connected)
      socket.once('secureConnect', connected)
    })
    request.end()
  }
  const socket = new NodeWebSocket(url, { ...NODE_OPTIONS, ...secure, lookup, finishRequest }) as Socket & {
    readonly _socket?: { readonly bytesRead: number }
  }
  // With this type, ws passes on its buffers without copying.
  socket.binaryType = 'nodebuffer'
  return Object.defineProperty(socket, 'bytesRead', { get: () => socket._socket?.bytesRead ?? 0 })
}

function isNode(): boolean {
  return typeof process !== 'undefined' && typeof process.versions?.node === 'string'
}
