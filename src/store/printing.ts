import type { Incremental, StateMachine } from '../consensus/execution/machine.ts'
import type { ResultBuffer } from '../consensus/execution/result-buffer.ts'
import { ChunkReader, ChunkWriter, inChunks } from '../core/base/chunks.ts'
import { EpaxosError, ErrorCode } from '../core/base/errors.ts'
import type { FootprintBuilder } from '../core/engine/footprint.ts'

export const MAX_LINE_BYTES = 64 << 10

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
const strictDecoder = new TextDecoder('utf-8', { fatal: true })
const THE_KEY = encoder.encode('transcript')
const NEWLINE = 0x0a

/**
 * A state machine that only records the commands that it executes. A command is one line of UTF-8 text without a
 * newline; its result is the 1-based line number in ASCII. All commands interfere, so all replicas record the same
 * transcript.
 */
export class PrintingMachine implements StateMachine {
  readonly #print: (line: string, number: number) => void
  #lines: string[] = []
  readonly incremental: Incremental = {
    // Lines never change, so a shallow copy captures the transcript.
    capture: () => ({ chunks: write([...this.#lines]), waitingBytes: 0, release: () => {} }),
    beginRestore: (chunks) => {
      const lines: string[] = []
      return { steps: read(chunks, lines), finish: () => this.#replace(lines) }
    },
  }

  /** @param print called for each line when it executes, and for all lines after a restore */
  constructor(print: (line: string, number: number) => void = () => {}) {
    this.#print = print
  }

  get lines(): readonly string[] {
    return this.#lines
  }

  footprint(bytes: Uint8Array, start: number, end: number, keys: FootprintBuilder): void {
    if (end - start > MAX_LINE_BYTES) {
      throw new EpaxosError(
        ErrorCode.tooLarge,
        `command too large: at most ${MAX_LINE_BYTES} bytes, got ${end - start}`,
      )
    }
    const command = bytes.subarray(start, end)
    if (command.includes(NEWLINE) || !isText(command)) {
      throw new EpaxosError(ErrorCode.badCommand, 'invalid command: must be one line of UTF-8 text')
    }
    keys.write(THE_KEY)
  }

  apply(bytes: Uint8Array, start: number, end: number, result: ResultBuffer): void {
    const number = this.#lines.push(decoder.decode(bytes.subarray(start, end)))
    this.#print(this.#lines[number - 1] as string, number)
    result.text(String(number))
  }

  snapshot(): Iterable<Uint8Array> {
    return write(this.#lines)
  }

  /** Throws an `EpaxosError` with code `corrupt` for an invalid snapshot, and leaves the state unchanged. */
  restore(chunks: Iterable<Uint8Array>): void {
    const { steps, finish } = this.incremental.beginRestore(chunks)
    for (const _ of steps);
    finish()
  }

  #replace(lines: string[]): void {
    this.#lines = lines
    lines.forEach((line, i) => {
      this.#print(line, i + 1)
    })
  }
}

/** Encodes the lines: `u32 count`, and `u32 size, text` per line. */
function write(lines: readonly string[]): Iterable<Uint8Array> {
  const start = new ChunkWriter()
  start.u32(lines.length)
  const add = (line: string, out: ChunkWriter) => {
    const bytes = encoder.encode(line)
    out.u32(bytes.length)
    out.bytes(bytes)
  }
  return inChunks(lines, add, start)
}

/** Decodes a snapshot into `lines`, one line per step. */
function* read(chunks: Iterable<Uint8Array>, lines: string[]): Iterable<unknown> {
  const source = new ChunkReader(chunks)
  for (let left = source.u32(); left > 0; left--) yield lines.push(decoder.decode(source.bytes(source.u32())))
  source.end()
}

function isText(bytes: Uint8Array): boolean {
  try {
    strictDecoder.decode(bytes)
    return true
  } catch {
    return false
  }
}
