import * as commands from '../../../src/store/encoding/commands.ts'
import { parseGrant, Roles } from '../../../src/store/encoding/roles.ts'
import * as strings from '../../../src/store/encoding/string-commands.ts'
import { deleteUserCommand, putUserCommand } from '../../../src/store/users/users.ts'
import type { Random } from '../../support/random.ts'
import {
  appendCommand,
  copyCommand,
  existsCommand,
  getAndDeleteCommand,
  getAndExpireCommand,
  incrementFloatCommand,
  renameCommand,
  setBitCommand,
  setRangeCommand,
  wideDeleteCommand,
} from '../../support/store/data-commands.ts'

const EXPIRE_CONDITIONS = ['always', 'none', 'some', 'later', 'earlier', 'someEarlier'] as const
const KEYS = ['a', 'b', 'c', 'ab', 'lease/1', 'lease/2', '\u00ff']
const VALUES = ['', '0', '1', '-7', '1.5', '9223372036854775807', 'hello', 'x'.repeat(300)]
const CREDENTIALS = {
  salt: new Uint8Array(16).fill(1),
  iterations: 600_000,
  storedKey: new Uint8Array(32).fill(2),
  serverKey: new Uint8Array(32).fill(3),
}

/** Draws commands of all kinds but scripts. Pinned digests depend on what it draws from the default keys. */
export class Commands {
  nowMs = 1_700_000_000_000
  readonly #random: Random
  readonly #keys: readonly string[]

  constructor(random: Random, keys: readonly string[] = KEYS) {
    this.#random = random
    this.#keys = keys
  }

  next(): Uint8Array {
    const random = this.#random
    const many = <T>(make: () => T) => Array.from({ length: random.below(4) }, make)
    const kind = random.below(20)
    if (kind === 0) return commands.compareAndSetCommand(this.#key(), random.pick([null, ...VALUES]), this.#value())
    if (kind === 1) return this.#user()
    const conditions = () => many(() => this.#condition())
    if (kind === 2)
      return commands.sequenceCommand(
        many(() => this.#operation()),
        conditions(),
      )
    if (kind > 3) return this.#operation()
    const plain = () => many(() => this.#plain())
    return commands.transactionCommand({ if: conditions(), then: plain(), else: plain() })
  }

  readonly #key = () => this.#random.pick(this.#keys)
  readonly #value = () => this.#random.pick(VALUES)

  #randomTtl(): strings.Ttl {
    const ms = 1 + this.#random.below(300)
    return this.#random.chance(0.5) ? { inMs: ms } : { atMs: this.nowMs + ms - 20 }
  }

  #condition(): commands.Condition {
    const key = this.#key()
    const unchanged = new Uint8Array(commands.TAG_BYTES)
    return this.#random.pick([
      { key, equals: this.#value() },
      { key, absent: true },
      { key, present: true },
      { key, unchanged } as never,
    ])
  }

  #plain(): commands.Operation {
    const [random, key] = [this.#random, this.#key()]
    const ttlMs = random.chance(0.3) ? 1 + random.below(300) : undefined
    return random.pick([
      { put: key, value: this.#value(), ttlMs },
      { get: key },
      { delete: key },
      { increment: key, by: random.below(9) - 4 },
      { ttl: key },
    ])
  }

  #operation(): Uint8Array {
    const [random, key, value] = [this.#random, this.#key(), this.#value()]
    const onlyIf = random.pick(['absent', 'present'] as const)
    const ttl = this.#randomTtl()
    const makers = [
      () => commands.putCommand(key, value),
      () => commands.getCommand(key),
      () => commands.deleteCommand(key),
      () => commands.statCommand(key, { value: random.chance(0.5) }),
      () => commands.incrementCommand(key, random.below(9) - 4),
      () => commands.incrementCommand(key, random.pick([1n, -1n, 2n ** 63n - 1n])),
      () => strings.setCommand(key, value, { ttl, returnOld: random.chance(0.5) }),
      () => strings.setCommand(key, value, { ttl: random.pick([ttl, 'keep' as const]), onlyIf }),
      () => strings.expireCommand(key, random.pick([ttl, 'persist' as const]), random.pick(EXPIRE_CONDITIONS)),
      () => getAndExpireCommand(key, random.pick([ttl, 'persist' as const])),
      () => getAndDeleteCommand(key),
      () => existsCommand(key),
      () => incrementFloatCommand(key, random.pick(['0.1', '-2.5e3', '1e300'])),
      () => appendCommand(key, value),
      () => setRangeCommand(key, random.below(20), value),
      () => setBitCommand(key, random.below(99), random.chance(0.5) ? 1 : 0),
      () => renameCommand(key, this.#key(), random.chance(0.5)),
      () => copyCommand(key, this.#key(), random.chance(0.5)),
      () => wideDeleteCommand([key, this.#key()]),
    ]
    return random.pick(makers)()
  }

  #user(): Uint8Array {
    const name = this.#random.pick(['ann', 'bob', 'carl'])
    if (this.#random.chance(0.3)) return deleteUserCommand(name)
    const roles = new Roles([parseGrant(this.#random.pick(['admin', 'read:a', 'write:lease/']))])
    const credentials = this.#random.chance(0.8) ? CREDENTIALS : null
    return putUserCommand(name, credentials, roles, undefined, new Uint8Array(16).fill(name.length))
  }
}
