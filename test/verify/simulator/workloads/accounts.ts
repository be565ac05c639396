import {
  NO_TAG,
  ResultOutcome,
  readResult,
  readStat,
  readTransactionResult,
} from '../../../../src/store/encoding/command-results.ts'
import {
  getCommand,
  incrementCommand,
  putCommand,
  sequenceCommand,
  statCommand,
} from '../../../../src/store/encoding/commands.ts'
import { missingScope, wideScript, withScope } from '../../../../src/store/encoding/script-command.ts'
import type { Random } from '../../../support/random.ts'
import { wideDeleteCommand } from '../../../support/store/data-commands.ts'
import { Violation } from '../checks/violation.ts'
import type { World } from '../cluster/world.ts'
import { replyOf, script } from './scripts.ts'
import type { KeyWorkload, Step } from './string-clients.ts'

const PREFIX = '~account'
const ACCOUNTS = [0, 1, 2].map((i) => `${PREFIX}${i}`)
const WATCHED = '~watched'

const TRANSFER = `redis.call('decrby', KEYS[1], ARGV[1]) redis.call('incrby', ARGV[2], ARGV[1]) return 1`
const TOTAL = `local sum = 0 for _, key in ipairs(KEYS) do sum = sum + (redis.call('get', key) or 0) end return sum`
/** This script discovers the accounts itself, and stores the order of all keys, which is part of the state too. */
const TOTAL_OF_ALL = `redis.call('set', '~order', table.concat(redis.call('keys', '*')))
local KEYS = redis.call('keys', ARGV[1]) ${TOTAL}`

const decoder = new TextDecoder()

/**
 * Accounts whose sum is always 0, because sequences, scripts and `clear` change them atomically. There is also a
 * counter that is read and then written only if it is unchanged, so no increment may be lost.
 */
export class Accounts implements KeyWorkload {
  readonly #world: World
  /** Increments of the watched counter that were applied, and those that may have been. */
  #done = 0
  #open = 0

  constructor(world: World) {
    this.#world = world
  }

  draw(random: Random): Step {
    const choice = random.next()
    if (choice < 0.35) return this.#watch()
    if (choice < 0.55) {
      const ofScripts = [script(TOTAL, ACCOUNTS, []), wideScript(script(TOTAL_OF_ALL, [], [`${PREFIX}*`]))]
      const command = random.pick([null, ...ofScripts])
      return command === null ? this.#total() : this.#totalOfScript(command)
    }
    if (choice < 0.6) return { command: wideDeleteCommand(ACCOUNTS), onResult: () => null }
    const from = random.pick(ACCOUNTS)
    const to = random.pick(ACCOUNTS)
    const by = 1 + random.below(9)
    if (random.chance(0.5)) {
      return { command: sequenceCommand([incrementCommand(from, -by), incrementCommand(to, by)]), onResult: () => null }
    }
    return this.#transfer(script(TRANSFER, random.chance(0.5) ? [from, to] : [from], [String(by), to]))
  }

  /** A script that touches an undeclared key is rolled back, and is sent again with the namespace of that key. */
  #transfer(command: Uint8Array): Step {
    return {
      command,
      onResult: (result) => {
        if (readResult(result).outcome === ResultOutcome.undeclared) {
          this.#world.counters.add('scripts rolled back')
          return this.#transfer(withScope(command, missingScope(result)))
        }
        if (replyOf(result) !== ':1') throw new Violation('Scripts', `a transfer returns ${replyOf(result)}`)
        this.#world.counters.add('scripts done')
        return null
      },
    }
  }

  #total(): Step {
    return {
      command: sequenceCommand(ACCOUNTS.map(getCommand)),
      onResult: (result) => {
        const values = readTransactionResult(result).results.map(({ value }) => decoder.decode(value))
        const sum = values.reduce((sum, value) => sum + Number(value), 0)
        if (sum !== 0) throw new Violation('Atomicity', `the accounts have ${values}`)
        return null
      },
    }
  }

  #totalOfScript(command: Uint8Array): Step {
    return {
      command,
      onResult: (result) => {
        if (replyOf(result) !== ':0') throw new Violation('Atomicity', `a script sees the sum ${replyOf(result)}`)
        return null
      },
    }
  }

  #watch(): Step {
    return {
      command: statCommand(WATCHED, { value: true }),
      isRead: true,
      onResult: (result) => {
        const stat = readStat(readResult(result))
        const next = Number(decoder.decode(stat?.value)) + 1
        return this.#increment(next, stat?.tag ?? NO_TAG)
      },
    }
  }

  #increment(next: number, unchanged: Uint8Array): Step {
    this.#open++
    return {
      command: sequenceCommand([putCommand(WATCHED, String(next))], [{ key: WATCHED, unchanged }]),
      refused: () => {
        this.#open--
      },
      onResult: (result) => {
        const isDone = readTransactionResult(result).outcome === ResultOutcome.done
        this.#open--
        if (isDone) this.#done++
        this.#world.counters.add(isDone ? 'watched keys unchanged' : 'watched keys changed')
        return null
      },
    }
  }

  last(): Step {
    return {
      command: sequenceCommand([...ACCOUNTS, WATCHED].map(getCommand)),
      onResult: (result) => {
        const { results } = readTransactionResult(result)
        const [value, ...accounts] = results.map(({ value }) => Number(decoder.decode(value))).reverse()
        if (accounts.reduce((sum, account) => sum + account, 0) !== 0) {
          throw new Violation('Atomicity', `in the end the accounts have ${accounts}`)
        }
        if (value === undefined || value < this.#done || value > this.#done + this.#open) {
          const expected = `${this.#done} increments were done, ${this.#open} may have been`
          throw new Violation('Atomicity', `the watched counter is ${value}: ${expected}`)
        }
        return null
      },
    }
  }
}
