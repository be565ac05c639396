import type { Socket } from '../../../../src/client/socket.ts'
import { urlOf } from '../../../support/clusters/members.ts'
import type { Host } from './host.ts'

/** Observes a socket. */
export interface Tap {
  sent?(bytes: Uint8Array): void
  received?(bytes: Uint8Array): void
  closed?(): void
}

/** Opens a WebSocket from a host to the client port at a URL. */
export function openSocket(host: Host, url: string, tap: Tap = {}): Socket {
  const { world, process, name } = host
  const dialled = host.dial(world.replicas.findLast(({ address, up }) => up && urlOf(address) === url))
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
