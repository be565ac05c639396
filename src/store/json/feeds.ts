// A feed is a Redis stream whose entries have the IDs 0-1, 0-2 and so on, and their event in the field `json`.

import { fromLatin1 } from '../../core/base/bytes.ts'

const NEXT_ID = fromLatin1('0-*')
const FIELD = fromLatin1('json')

/** Runs a data command within a transaction, and returns its parsed reply. */
export type RunCommand = (name: string, args: readonly Uint8Array[]) => unknown

/** Appends an event, which is JSON text, and returns its number. */
export function appendEvent(run: RunCommand, key: Uint8Array, event: Uint8Array): number {
  return Number((run('xadd', [key, NEXT_ID, FIELD, event]) as string).slice(2))
}
