/**
 * Runs the same commands on the store of each release, and on that of the working tree in the format of the release.
 * The calls come from the current command table, so they include what the release does not know.
 */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { callsOf } from '../../../bench/meter/cases.ts'
import { Fixture, typesFor } from '../../../bench/meter/fixture.ts'
import type { ClusterVersion } from '../../../src/core/protocol/cluster-version.ts'
import { TABLE } from '../../../src/server/redis/commands/index.ts'
import { DEFINITIONS } from '../../../src/store/commands/command-table.ts'
import { sequenceCommand } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'
import { wideScript } from '../../../src/store/encoding/script-command.ts'
import { Commands } from '../../consensus/execution/drawn-commands.ts'
import { randomCommand, randomMix } from '../../server/redis/compatibility/random-commands.ts'
import { Programs } from '../../store/scripting/lua/programs.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { isAvailable, requiring } from '../../support/requirements.ts'
import { volume } from '../../support/volumes.ts'
import { buildOf } from './builds.ts'
import { RELEASED } from './commits.ts'
import { LIMIT_CASES, script, WAYS, WITH_RECEIVERS, type Words } from './limit-cases.ts'
import { ObservedStore, OWN_PARTS, type Parts, partsOf } from './observed-store.ts'

const test = suite('the store of a release and that of the working tree')
const withGit = requiring(test, 'git')

// A release that fails to build fails this hook. In a test, it would pass for the detection of a mutant.
if (isAvailable('git')) test.before(() => RELEASED.map(({ commit }) => commit).forEach(buildOf))

const seed = freshSeed()

const ENCODERS = Object.values(WAYS)

const LONG_KEYS = [1023, 1024, 1025, 8192].map((length) => 'k'.repeat(length))

/** Sizes and offsets in bytes and in bits, and the bounds of counts and times. */
const NUMBERS = [64, 128, 1000, 4096, 8 * 4096, 2 ** 20, 2 ** 23, 2 ** 29, 2 ** 31, 2 ** 32, 2 ** 46].flatMap(
  (limit) => [limit - 1, limit, limit + 1, -limit],
)

/** Moves some arguments of a call to a limit. */
function strained(words: readonly string[], random: Random): Words {
  return words.map((word, at) => {
    if (at === 0 || !random.chance(0.1)) return word
    return random.pick<string | number>(/^-?\d+$/.test(word) ? NUMBERS : LONG_KEYS)
  })
}

/** The two stores. */
class Pair {
  readonly #old: ObservedStore
  readonly #own: ObservedStore

  constructor(release: Parts, version: ClusterVersion) {
    this.#old = new ObservedStore(release, version)
    this.#own = new ObservedStore(OWN_PARTS, version)
  }

  restore(snapshot: readonly Uint8Array[]): void {
    for (const { store } of [this.#old, this.#own]) store.restore(snapshot)
  }

  /** @param refusal what the working tree must say instead of the footprint of the release */
  compare(commands: Iterable<Uint8Array>, refusal?: string): void {
    for (const command of commands) {
      const [expected, found] = [this.#old.run(command), this.#own.run(command)]
      if (refusal !== undefined) expected[0] = refusal
      const at = expected.findIndex((line, index) => line !== found[index])
      if (at >= 0) {
        const shown = JSON.stringify(
          Buffer.from(command)
            .toString('latin1')
            .replaceAll(/(.)\1{9,}/gs, '$1…')
            .slice(0, 400),
        )
        assert.unreachable(
          `${JSON.stringify(found[at])} instead of ${JSON.stringify(expected[at])}, for ${shown} (seed ${seed})`,
        )
      }
      volume('compared commands', 1)
    }
  }

  /** Each store continues from a snapshot of the other. */
  swapStates(): void {
    const [old, own] = [this.#old.store, this.#own.store]
    const hash = old.stateHash()
    const [ofOld = [], ofOwn = []] = [old, own].map((store) => Array.from(store.snapshot(), (chunk) => chunk.slice()))
    old.restore(ofOwn)
    own.restore(ofOld)
    assert.equal([old.stateHash(), own.stateHash()], [hash, hash])
  }
}

/** Defines a test for each release. The cheap cases come first, so that they kill a mutant of any format soon. */
function agree(what: string, body: (pair: Pair, random: Random, version: ClusterVersion) => void): void {
  for (const { format, release, commit } of RELEASED) {
    withGit(`${release}: ${what}`, async () => {
      const version = { format, machine: 0 }
      const pair = new Pair(await partsOf(buildOf(commit)), version)
      body(pair, new Random(seed), version)
      pair.swapStates()
    })
  }
}

for (const [name, commands] of Object.entries(LIMIT_CASES)) {
  // The release accepts such a script, and takes the counts for an argument.
  const refusal = 'refused with bad_command: invalid key-value command: counts of receivers need format 14'
  agree(name, (pair, _, { format }) =>
    pair.compare(commands(), name === WITH_RECEIVERS && format < 14 ? refusal : undefined),
  )
}

agree('every name of a command, and unknown ones', (pair) => {
  const names = TABLE.commands.flatMap(({ name, subcommands }) => [
    [name],
    ...[...subcommands.keys()].map((sub) => [name, sub]),
  ])
  for (const words of [...names, ['unknown'], ['object', 'unknown']]) {
    const command = dataCommand(words.join('|'), ['a'], ['1'])
    pair.compare([command, sequenceCommand([command]), script('return redis.acl_check_cmd(unpack(ARGV))', [], words)])
    for (const args of [[], ['a'], ['a', 1], ['a', 1, 1]])
      pair.compare(ENCODERS.flatMap((encode) => encode([...words, ...args])))
  }
})

agree('the calls in the current syntax of each command', (pair, random, version) => {
  const shape = { count: 8, lengths: [1, 70] }
  for (const type of new Set(DEFINITIONS.flatMap(typesFor))) {
    const snapshot = Array.from(new Fixture(type, shape, version).store.snapshot(), (chunk) => chunk.slice())
    for (const definition of DEFINITIONS.filter((one) => typesFor(one).includes(type))) {
      for (const args of callsOf(definition, shape)) {
        const words = [...definition.name.split('|'), ...args]
        for (const encode of ENCODERS) {
          pair.restore(snapshot)
          pair.compare([...encode(words), ...encode(strained(words, random))])
        }
      }
    }
  }
})

agree('random commands', (pair, random) => {
  for (let round = 0; round < 100; round++) {
    const mix = randomMix(random)
    for (let i = 0; i < 200 && mix.length > 0; i++)
      pair.compare(random.pick(ENCODERS)(strained(randomCommand(random, mix), random)))
    pair.swapStates()
    pair.compare(random.pick(ENCODERS)(['flushall']))
  }
})

agree('random opcodes and transactions', (pair, random) => {
  const drawn = new Commands(random, ['a', 'b', 'c', 'locks/a', ...LONG_KEYS])
  pair.compare(Array.from({ length: 5000 }, () => drawn.next()))
})

agree('random programs', (pair, random) => {
  const programs = new Programs(random)
  pair.compare(Array.from({ length: 50 }, () => wideScript(script(programs.next(), [], []))))
})

test.run()
