import { Random } from '../../src/testing/base/random.ts'

export { Random }

/** The seed for a test that wants a fresh one: from `EPAXOS_SEED`, or random. */
export function freshSeed(): number {
  return Number(process.env.EPAXOS_SEED ?? Math.floor(Math.random() * 2 ** 31))
}

/** Returns the items in a random order. */
export function shuffled<Item>(random: Random, items: readonly Item[]): Item[] {
  const rest = [...items]
  return items.flatMap(() => rest.splice(random.below(rest.length), 1))
}
