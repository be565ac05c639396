import { readU32, writeU32 } from '../../../core/base/bytes.ts'
import { RedisError } from '../resp/errors.ts'
import { type Args, COST_BYTES, NOTHING } from '../resp/parser.ts'

const MAX_BYTES = 16 << 20

/** These bound the time and the memory of `EXEC`, which plans all commands in one turn. */
const MAX_COMMANDS = 0xffff
const MAX_ARGUMENTS = 1 << 19

const LIMITS = `${MAX_COMMANDS} commands, ${MAX_ARGUMENTS} arguments and ${MAX_BYTES} bytes of memory`

/** The commands between `MULTI` and `EXEC`. */
export class Queue {
  /** One buffer per command, with `u32 length, argument` for each argument: see {@link argumentsOf}. */
  readonly commands: Buffer[] = []
  /** The memory that the commands use. */
  bytes = 0
  /** A command was refused while being queued, so `EXEC` will abort. */
  isBroken = false
  /** The commands have different hash slots, which one of several shards refuses. */
  isCrossSlot = false
  /** All commands are `PUBLISH` or `SPUBLISH`, so the transaction does not need the store. */
  onlyPublishes = true
  #slot: number | null = null
  #argumentCount = 0
  /** The rest of the block that small commands share outside the pool. */
  #free = NOTHING

  /**
   * Appends a copy of a command. Throws a `RedisError` if the queue is full.
   * @param keepsArguments the plan of the command may keep an object for each argument
   * @param slot the hash slot of its keys; null if it has none, or if there are no other shards
   */
  add(args: Args, keepsArguments: boolean, slot: number | null = null): void {
    const size = args.reduce((sum, { length }) => sum + 4 + length, 0)
    const bytes = this.bytes + size + COST_BYTES * (keepsArguments ? 1 + args.length : 2)
    if (bytes > MAX_BYTES || this.#argumentCount + args.length > MAX_ARGUMENTS || this.commands.length === MAX_COMMANDS)
      throw new RedisError(`ERR transaction too large: the limit is ${LIMITS}`)
    let command: Buffer = Buffer.allocUnsafe(size)
    // A slow transaction would otherwise keep one of Node's pools alive for each command.
    if (command.buffer !== (this.commands[0] ?? command).buffer) {
      const block = this.#free.length >= size ? this.#free : Buffer.allocUnsafeSlow(Math.max(size, 1024))
      command = block.subarray(0, size)
      this.#free = block.subarray(size)
    }
    let at = 0
    for (const arg of args) {
      writeU32(command, at, arg.length)
      command.set(arg, at + 4)
      at += 4 + arg.length
    }
    this.commands.push(command)
    this.bytes = bytes
    this.#argumentCount += args.length
    this.#slot ??= slot
    if (slot !== null && slot !== this.#slot) this.isCrossSlot = true
  }
}

/** The arguments of a queued command, as views. */
export function argumentsOf(command: Buffer): Args {
  const args: Buffer[] = []
  for (let at = 0, end = 0; at < command.length; at = end) {
    end = at + 4 + readU32(command, at)
    args.push(command.subarray(at + 4, end))
  }
  return args
}
