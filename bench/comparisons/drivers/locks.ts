import { connect } from '../../../src/client/index.ts'

/**
 * Clients that are spread over the members take one lock and release it at once, as those of `load.go` do on etcd.
 * Returns the ms that each turn took.
 */
export async function contend(at: readonly string[], contenders: number, seconds: number): Promise<number[]> {
  const dbs = await Promise.all(Array.from({ length: contenders }, (_, i) => connect(`ws://${at[i % at.length]}`)))
  for (const db of dbs) await (await db.lock('contended')).release()
  const latencies: number[] = []
  const endMs = performance.now() + 1000 * seconds
  const turns = dbs.map(async (db) => {
    for (let beginMs = performance.now(); beginMs < endMs; beginMs = performance.now()) {
      await (await db.lock('contended')).release()
      latencies.push(performance.now() - beginMs)
    }
  })
  await Promise.all(turns).finally(() => Promise.all(dbs.map((db) => db.close())))
  return latencies
}
