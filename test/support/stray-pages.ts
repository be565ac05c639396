import { latin1 } from '../../src/consensus/execution/bytes.ts'
import { deleteCommand } from '../../src/store/commands.ts'
import { KeyValueMachine } from '../../src/store/key-value.ts'
import { RESERVED_PREFIXES } from '../../src/store/reserved-keys.ts'
import { apply } from './apply.ts'

/**
 * Counts the collection pages that belong to no key. They would leak on all replicas alike, so comparing hashes does
 * not reveal them. A key with a missing page fails an assertion.
 */
export function strayPages(store: KeyValueMachine): number {
  const copy = new KeyValueMachine()
  copy.restore(store.snapshot())
  for (const _ of copy.queries.order() ?? []);
  const keys: Uint8Array[] = []
  for (const prefix of ['', ...RESERVED_PREFIXES]) {
    copy.queries.each(Buffer.from(prefix), new Uint8Array(0), (bytes, start, end) => {
      keys.push(bytes.slice(start, end))
      return true
    })
  }
  for (const key of keys) apply(copy, deleteCommand(key))
  if (copy.size > 0) throw new Error(`${copy.size} keys stay, ${keys.map((key) => latin1(key))}`)
  for (const _ of copy.snapshot());
  return copy.pages
}
