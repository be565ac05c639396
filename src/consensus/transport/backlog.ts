import type { Writable } from 'node:stream'
import { unpooled } from '../../core/base/bytes.ts'

/**
 * Makes a WebSocket of `ws` copy the small buffers that it queues, until its backlog is gone. Among them is the header
 * of each frame, which `ws` takes from Node's pool and writes to its private socket. Other WebSockets are unaffected.
 */
export function unpoolBacklog({ _socket }: { readonly bufferedAmount: number; readonly _socket?: Writable }): void {
  if (_socket) _socket.write = writeUnpooled
}

function writeUnpooled(this: Writable, chunk: string | Uint8Array, ...rest: unknown[]): boolean {
  const { write } = Object.getPrototypeOf(this)
  if (this.writableLength === 0) this.write = write
  return write.call(this, this.writableLength === 0 || typeof chunk === 'string' ? chunk : unpooled(chunk), ...rest)
}
