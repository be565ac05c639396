import { IncomingMessage } from 'node:http'

/** The memory of the objects of a request and its response, without its headers. */
export const REQUEST_BYTES: number = 4 << 10

/** The memory of a buffer or a string, without its contents. */
const OBJECT_BYTES = 128

/** A request that reports the chunks of its body that Node has read before anything consumes them. */
export class CountedRequest extends IncomingMessage {
  onBuffered: ((bytes: number) => void) | null = null

  override push(chunk: Buffer | null): boolean {
    if (chunk !== null && this.readableFlowing !== true) this.onBuffered?.(chunk.length + OBJECT_BYTES)
    return super.push(chunk)
  }
}

/** The memory of a request and its response, without their bodies, in bytes. */
export function headBytes({ url = '', rawHeaders }: IncomingMessage): number {
  let bytes = REQUEST_BYTES + url.length
  for (const text of rawHeaders) bytes += text.length + OBJECT_BYTES / 4
  return bytes
}
