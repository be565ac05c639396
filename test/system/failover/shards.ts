/** The two shards of docs/shards.md, and the control that shows that the checks of their clients can fail. */
import { setTimeout as pause } from 'node:timers/promises'
import { until } from '../live/cluster.ts'
import { Application } from './application.ts'
import type { EpaxosCluster, Shard } from './clusters.ts'
import { HOSTS, SECOND_HOSTS } from './network.ts'
import { type Findings, OUTAGE_MS, PLANNED, type Trial, violationsOf } from './outcome.ts'
import type { Recipe } from './recipes.ts'

/** The name of the system. */
export const SHARDED = 'shards'
export const SHARD_EVENTS = ['kill', 'freeze', 'cut from peers', PLANNED]
export const LOST_SHARD = 'lost shard'

const MAP = '0-8191=127.0.0.1:6400,8192-16383=127.0.0.1:6401'
const flagsOf = (slots: string) => ['--cluster', `shop.slots-${slots}`, '--redis-shards', MAP]

export const SHARDS: readonly [Shard, Shard] = [
  { name: 'first shard', hosts: HOSTS, redisPort: 6400, httpPort: 7000, tag: '{b}', flags: flagsOf('0-8191') },
  {
    name: 'second shard',
    hosts: SECOND_HOSTS,
    redisPort: 6401,
    httpPort: 7001,
    tag: '{a}',
    flags: flagsOf('8192-16383'),
  },
]

/**
 * Kills all replicas of the first shard, and starts them again without their data. Meanwhile, new clients try to write
 * to the second shard: all but node-redis must succeed.
 */
export async function loseShard(
  shards: readonly EpaxosCluster[],
  recipes: readonly Recipe[],
  folder: string,
  logs: string,
): Promise<Findings> {
  const [lost, healthy] = shards as [EpaxosCluster, EpaxosCluster]
  for (const host of lost.hosts) lost.signal(host, 'SIGKILL')
  const newcomers = recipes.map(
    (recipe) => new Application({ ...recipe, via: 'new' }, folder, logs, healthy, 'newcomer'),
  )
  const isNodeRedis = ({ recipe }: Application) => recipe.client.name === 'node-redis'
  const othersWrite = async () => newcomers.every((one) => isNodeRedis(one) || one.isSteady)
  await Promise.all([pause(OUTAGE_MS), until('the new clients write to the second shard', othersWrite)])
  const violations = newcomers.find(isNodeRedis)?.isSteady ? ['node-redis has connected: update docs/shards.md'] : []
  for (const host of lost.hosts) {
    lost.erase(host)
    lost.start(host)
  }
  await until('node-redis connects', async () => newcomers.every(({ isSteady }) => isSteady))
  return { notes: [], violations }
}

/** The checks must report the outage and the loss for every client of the first shard, and nothing for the second. */
export function violationsOfLostShard({ outcomes, violations }: Trial): string[] {
  const ofClients = outcomes.flatMap((outcome) => {
    const reported = violationsOf(outcome)
    if (outcome.system !== SHARDS[0].name) return reported
    // The jobs of a queue have already run when its data is lost.
    const expected = outcome.client === 'BullMQ' ? ['no failover'] : ['no failover', 'lost']
    const missed = expected.filter((ending) => !reported.some((text) => text.endsWith(ending)))
    return missed.map((ending) => `${LOST_SHARD}, ${outcome.client}: the checks failed to report "${ending}"`)
  })
  return [...ofClients, ...violations.map((text) => `${LOST_SHARD}: ${text}`)]
}
