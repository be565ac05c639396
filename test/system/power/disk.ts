/** A disk with a volatile write cache, which QEMU reaches through the Network Block Device (NBD) protocol. */
import { createServer, type Socket } from 'node:net'
import { type DiskRequest, type Image, read, write } from './image.ts'

const DEVICE_BYTES = 1n << 30n

/** A recorded flush is slow, so an acknowledgement that did not wait for it is recorded before it. */
const FLUSH_MS = 15

const NBD = {
  oldStyleMagic: 0x420281861253n,
  replyMagic: 0x67446698,
  /** NBD_FLAG_HAS_FLAGS and NBD_FLAG_SEND_FLUSH. */
  flags: 5,
  commands: ['read', 'write', 'disconnect', 'flush'],
  greetingBytes: 152,
  requestBytes: 28,
  ioError: 5,
} as const

export class Disk {
  readonly socketPath: string
  /** Decides whether a request fails with an I/O error, and has no effect. */
  fails: ((request: DiskRequest) => boolean) | null = null
  /** Receives each write and flush when it completes. */
  record: ((request: DiskRequest) => void) | null = null
  #image: Image = new Map()
  #writes = 0

  constructor(socketPath: string) {
    this.socketPath = socketPath
    createServer((socket) => this.#serve(socket).catch(() => socket.destroy())).listen(socketPath)
  }

  /** Replaces the contents with a copy of the image. The disk must not be mounted. */
  load(image: Image): void {
    this.#image = new Map(image)
    this.#writes = 0
  }

  async #serve(socket: Socket): Promise<void> {
    const take = readerOf(socket)
    socket.write(greeting())
    for (;;) {
      const header = await take(NBD.requestBytes)
      const kind = NBD.commands[header.readUInt16BE(6)]
      const [offset, length] = [Number(header.readBigUInt64BE(16)), header.readUInt32BE(24)]
      const reply = (error: number) => socket.write(replyTo(header, error))
      if (kind === 'read') socket.write(Buffer.concat([replyTo(header, 0), read(this.#image, offset, length)]))
      else if (kind === 'write') this.#execute({ kind, offset, data: await take(length) }, reply)
      else if (kind === 'flush') this.#execute({ kind, writes: this.#writes }, reply)
      else return void socket.end()
    }
  }

  #execute(request: DiskRequest, reply: (error: number) => void): void {
    const complete = () => {
      this.record?.(request)
      reply(0)
    }
    if (this.fails?.(request)) reply(NBD.ioError)
    else if (request.kind === 'flush') setTimeout(complete, this.record === null ? 0 : FLUSH_MS)
    else {
      write(this.#image, request.offset, request.data)
      this.#writes++
      complete()
    }
  }
}

function greeting(): Buffer {
  const bytes = Buffer.alloc(NBD.greetingBytes)
  bytes.write('NBDMAGIC')
  bytes.writeBigUInt64BE(NBD.oldStyleMagic, 8)
  bytes.writeBigUInt64BE(DEVICE_BYTES, 16)
  bytes.writeUInt32BE(NBD.flags, 24)
  return bytes
}

/** A reply repeats the identifier in bytes 8 to 15 of its request. */
function replyTo(header: Buffer, error: number): Buffer {
  const bytes = Buffer.from(header.subarray(0, 16))
  bytes.writeUInt32BE(NBD.replyMagic)
  bytes.writeUInt32BE(error, 4)
  return bytes
}

/** Returns a function that resolves with the next bytes of the socket, and rejects at its end. */
function readerOf(socket: Socket): (length: number) => Promise<Buffer> {
  const chunks = socket[Symbol.asyncIterator]()
  let rest = Buffer.alloc(0)
  return async (length) => {
    const parts = [rest]
    for (let received = rest.length; received < length;) {
      const { done, value } = await chunks.next()
      if (done) throw new Error('the connection is closed')
      parts.push(value)
      received += value.length
    }
    const all = parts.length === 1 ? rest : Buffer.concat(parts)
    rest = all.subarray(length)
    return all.subarray(0, length)
  }
}
