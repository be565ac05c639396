import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as assert from 'uvu/assert'
import { CLIENT_VERSION } from '../../../src/consensus/codec/limits.ts'
import {
  type ClusterVersion,
  FORMAT_VERSION,
  OLDEST_MEMBER_FORMAT,
  RELEASES,
} from '../../../src/core/protocol/cluster-version.ts'

const DIGESTS = join(import.meta.dirname, '../../upgrade/digests')

/** `npm run digests` sets this. It writes the files that are missing, and those of a format that is not frozen. */
const IS_PINNING = process.env.EPAXOS_DIGESTS === 'write'

/** The input of one digest. */
export type Samples = Iterable<string | Uint8Array | Uint32Array>

/** Something that has its own digest, such as a message or a command. Its samples must not depend on other entries. */
export type Entry = readonly [name: string, samples: () => Samples]

/**
 * Fails if an entry has no pinned digest, has another one, or is gone, in any format that this release supports.
 *
 * @param list the name of the file in test/upgrade/digests
 */
export function assertSameInFormat(list: string, entriesAt: (version: ClusterVersion) => readonly Entry[]): void {
  for (let format = OLDEST_MEMBER_FORMAT; format <= FORMAT_VERSION; format++) {
    const state = { isFrozen: format in RELEASES, isLatest: format === FORMAT_VERSION }
    assertSame(`format-${format}/${list}.json`, entriesAt({ format, machine: 0 }), state)
  }
}

/** Makes the same check for the protocol between clients and replicas, whose versions are all frozen. */
export function assertSameForClients(list: string, entries: readonly Entry[]): void {
  assertSame(`client-${CLIENT_VERSION}/${list}.json`, entries, { isFrozen: true, isLatest: true })
}

function assertSame(file: string, entries: readonly Entry[], state: { isFrozen: boolean; isLatest: boolean }): void {
  const path = join(DIGESTS, file)
  const found = new Map(entries)
  assert.is(found.size, entries.length, `${file}: two entries have the same name`)
  if (IS_PINNING && !(state.isFrozen && existsSync(path))) pin(path, entries)
  const pinned = new Map(Object.entries(existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {}))
  // An older format lacks the entries that later ones have added.
  const required = state.isLatest || pinned.size === 0 ? [...found.keys()] : []
  const faults = required.filter((name) => !pinned.has(name)).map((name) => `${name} has no pinned digest`)
  for (const [name, digest] of pinned) {
    const samples = found.get(name)
    if (samples === undefined) faults.push(`${name} is gone`)
    else if (digestOf(samples()) !== digest) faults.push(`${name} has changed`)
  }
  const remedy = state.isFrozen ? 'This version is frozen, so a change needs the next one' : 'Run `npm run digests`'
  assert.is(faults.length, 0, `${faults.join(', ')} (${file}).\n${remedy}: see docs/internals/formats.md.`)
}

function pin(path: string, entries: readonly Entry[]): void {
  const digests = Object.fromEntries(entries.map(([name, samples]) => [name, digestOf(samples())]))
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, `${JSON.stringify(digests, null, 2)}\n`)
}

function digestOf(samples: Samples): string {
  const digest = createHash('sha256')
  for (const sample of samples) digest.update(`${sample.length}:`).update(sample)
  return digest.digest('hex').slice(0, 16)
}
