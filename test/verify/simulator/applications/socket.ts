import type { Socket } from '../../../../src/client/connection/socket.ts'
import { urlOf } from '../../../support/clusters/members.ts'
import type { Host } from './host.ts'
import type { Wire } from './wire.ts'

/** A new connection, and the process that accepts it. */
export interface Dialled {
  readonly wire: Wire
  readonly servers: { acceptLibrary(wire: Wire): void }
}

/** Observes a socket. */
export interface Tap {
  sent?(bytes: Uint8Array): void
  received?(bytes: Uint8Array): void
  closed?(): void
}

/** Opens a WebSocket from a host to the client port at a URL, which is that of a member unless `dialled` is given. */
export function openSocket(
  host: Host,
  url: string,
  tap: Tap = {},
  dialled: Dialled | null = host.dial(host.world.replicas.findLast(({ address, up }) => up && urlOf(address) === url)),
): Socket {
  const { world, process, name } = host
  world.happened('connects', name, url)
  let isOpen = true
  const close = () => {
    if (!isOpen) return
    isOpen = false
    tap.closed?.()
    end?.close()
    process.soon(() => socket.onclose?.())
  }
  const data = (bytes: Uint8Array) => {
    if (!isOpen) return
    tap.received?.(bytes)
    socket.onmessage?.({ data: bytes })
  }
  const end = dialled?.wire.client({ data, end: close, reset: close })
  const socket: Socket = {
    binaryType: 'nodebuffer',
    bufferedAmount: 0,
    send(bytes) {
      tap.sent?.(bytes)
      end?.send(bytes)
    },
    close,
    onmessage: null,
    onopen: null,
    onclose: null,
    onerror: null,
  }
  if (dialled === null) close()
  else dialled.servers.acceptLibrary(dialled.wire)
  return socket
}
