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

const DIGESTS = join(import.meta.dirname, '../../system/upgrade/digests')

/** `npm run digests` sets this. It writes the files that are missing, and those of a format that is not frozen. */
const IS_PINNING = process.env.EPAXOS_DIGESTS === 'write'

/** The input of one digest. */
export type Samples = Iterable<string | Uint8Array | Uint32Array>

/** Something that has its own digest, such as a message or a command. Its samples must not depend on other entries. */
export type Entry = readonly [name: string, samples: () => Samples]

/** An entry with the text that is pinned for it. */
export type Pin = readonly [name: string, text: () => string]

/** The versions of the clusters in which this binary can be a member. */
export const VERSIONS: readonly ClusterVersion[] = Array.from(
  { length: FORMAT_VERSION - OLDEST_MEMBER_FORMAT + 1 },
  (_, at) => ({ format: OLDEST_MEMBER_FORMAT + at, machine: 0 }),
)

/**
 * Fails if an entry has no pinned digest, has another one, or is gone, in any format that this release supports.
 *
 * @param list the name of the file in test/system/upgrade/digests
 */
export function assertSameInFormat(list: string, entriesAt: (version: ClusterVersion) => readonly Entry[]): void {
  for (const version of VERSIONS) assertPinned(list, version, entriesAt(version).map(digested))
}

/** Makes the same check for the protocol between clients and replicas, whose versions are all frozen. */
export function assertSameForClients(list: string, entries: readonly Entry[]): void {
  assertSame(`client-${CLIENT_VERSION}/${list}.json`, entries.map(digested), { isFrozen: true, isLatest: true })
}

/** Like {@link assertSameInFormat}, for one format, and for texts that are pinned as they are. */
export function assertPinned(list: string, { format }: ClusterVersion, pins: readonly Pin[]): void {
  const state = { isFrozen: format in RELEASES, isLatest: format === FORMAT_VERSION }
  assertSame(`format-${format}/${list}.json`, pins, state)
}

/** Returns the pinned texts of a frozen format, by name; none for a format that may still change. */
export function frozenIn(list: string, { format }: ClusterVersion): ReadonlyMap<string, string> {
  return format in RELEASES ? read(join(DIGESTS, `format-${format}/${list}.json`)) : new Map()
}

function assertSame(file: string, pins: readonly Pin[], state: { isFrozen: boolean; isLatest: boolean }): void {
  const path = join(DIGESTS, file)
  const found = new Map(pins)
  assert.is(found.size, pins.length, `${file}: two entries have the same name`)
  if (IS_PINNING && !(state.isFrozen && existsSync(path))) write(path, pins)
  const pinned = read(path)
  // An older format lacks the entries that later ones have added.
  const required = state.isLatest || pinned.size === 0 ? [...found.keys()] : []
  const faults = required.filter((name) => !pinned.has(name)).map((name) => `${name} is not pinned`)
  for (const [name, text] of pinned) {
    const current = found.get(name)
    if (current === undefined) faults.push(`${name} is gone`)
    else if (current() !== text) faults.push(`${name} has changed`)
  }
  const remedy = state.isFrozen ? 'This version is frozen, so a change needs the next one' : 'Run `npm run digests`'
  assert.is(faults.length, 0, `${faults.join(', ')} (${file}).\n${remedy}: see CONTRIBUTING.md.`)
}

function read(path: string): Map<string, string> {
  return new Map(Object.entries<string>(existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {}))
}

function write(path: string, pins: readonly Pin[]): void {
  const texts = Object.fromEntries(pins.map(([name, text]) => [name, text()]))
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, `${JSON.stringify(texts, null, 2)}\n`)
}

export function digested([name, samples]: Entry): Pin {
  return [name, () => digestOf(samples())]
}

function digestOf(samples: Samples): string {
  const digest = createHash('sha256')
  for (const sample of samples) digest.update(`${sample.length}:`).update(sample)
  return digest.digest('hex').slice(0, 16)
}
