export { Random } from '../../src/testing/base/random.ts'

/** The seed for a test that wants a fresh one: from `EPAXOS_SEED`, or random. */
export function freshSeed(): number {
  return Number(process.env.EPAXOS_SEED ?? Math.floor(Math.random() * 2 ** 31))
}
