// Reports the changes of a keyspace to its listener and watches. These differ between replicas, so nothing is metered.

import type { ChangeListener } from '../../consensus/execution/machine.ts'
import { latin1 } from '../../core/base/bytes.ts'
import { meter } from '../base/meter.ts'
import { NONE } from './changes.ts'
import type { KeyWatches } from './key-watches.ts'
import type { Records } from './records/records.ts'

/** Notifying the listener of this many keys takes tens of ms. */
const MAX_NOTIFIED = 20_000

/** The fields of a keyspace that hold its listeners. */
export interface Listeners {
  changed: ChangeListener | null
  readonly watches: KeyWatches
}

/** The keys that a keyspace had before it was cleared. */
interface FormerKeys {
  readonly records: Records
  readonly size: number
  find(key: Uint8Array, start: number, end: number): number
  entries(): number[]
}

function hasListeners({ changed, watches }: Listeners): boolean {
  return changed !== null || watches.size > 0
}

/** Reports a committed change. `RecordChange` describes the parameters. */
export function report(
  keyspace: Listeners,
  records: Records,
  before: number,
  after: number,
  isNotified: boolean,
): void {
  if (!hasListeners(keyspace)) return
  const record = after === NONE ? before : after
  const bytes = records.bytes(record)
  const start = records.keyStart(record)
  const end = records.valueStart(record)
  if (after !== NONE && records.isCollection(after)) notifyCollection(keyspace, bytes, start, end, !isNotified)
  else if (after !== NONE) notify(keyspace, bytes, start, end, bytes, end, records.valueEnd(record))
  else if (isNotified) notify(keyspace, bytes, start, end, null, end, end)
}

/** See `ChangeListener`. The parameters are spelled out, because rest parameters would cost as much as half a put. */
export function notify(
  keyspace: Listeners,
  bytes: Uint8Array,
  start: number,
  end: number,
  value: Uint8Array | null,
  valueStart?: number,
  valueEnd?: number,
  hasExpired?: boolean,
): void {
  meter.unmetered(() => {
    if (keyspace.watches.size > 0) keyspace.watches.changed(latin1(bytes, start, end))
    keyspace.changed?.(bytes, start, end, value, valueStart, valueEnd, hasExpired)
  })
}

/**
 * A collection is reported with an empty value.
 *
 * @param isQuiet the change does not abort a `WATCH`
 */
export function notifyCollection(
  keyspace: Listeners,
  key: Uint8Array,
  start: number,
  end: number,
  isQuiet: boolean,
): void {
  if (!hasListeners(keyspace)) return
  meter.unmetered(() => {
    if (keyspace.watches.size > 0) keyspace.watches.changed(latin1(key, start, end), isQuiet)
    keyspace.changed?.(key, start, end, key, end, end)
  })
}

/** Reports that all keys of `former` are deleted. If that would take too long, the listener is detached instead. */
export function notifyCleared(keyspace: Listeners, former: FormerKeys): void {
  const { records } = former
  const { watches } = keyspace
  meter.unmetered(() => {
    // Visit the smaller set of keys: one transaction may clear a nearly empty keyspace thousands of times.
    if (watches.size <= former.size) watches.cleared((key) => former.find(key, 0, key.length) !== NONE)
    else {
      for (const one of former.entries()) {
        watches.changed(latin1(records.bytes(one), records.keyStart(one), records.valueStart(one)))
      }
    }
    if (former.size > MAX_NOTIFIED) keyspace.changed = null
    if (keyspace.changed === null) return
    for (const one of former.entries()) {
      keyspace.changed(records.bytes(one), records.keyStart(one), records.valueStart(one), null)
    }
  })
}
