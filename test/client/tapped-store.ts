import type { LeaseStore } from '../../src/client/leases/lease.ts'

/** A client as locks see it, with some methods replaced. */
export function tapped(db: LeaseStore, replaced: Partial<LeaseStore>): LeaseStore {
  const all = { withSignal: (signal: AbortSignal) => tapped(db.withSignal(signal), replaced), ...replaced }
  return new Proxy(db, { get: (_, name: keyof LeaseStore) => all[name] ?? db[name].bind(db) })
}
