import type { Port } from './call.ts'
import { REDIS_VERSION } from './version.ts'

type Section = Readonly<Record<string, string | number>>

/** The sections that `INFO` returns without arguments, and with `default`. */
const BY_DEFAULT = [
  'server',
  'clients',
  'memory',
  'persistence',
  'stats',
  'replication',
  'cluster',
  'epaxos',
  'keyspace',
]

/** The sections that reveal nothing about other users' keys and clients. */
const FOR_ALL = ['server', 'persistence', 'replication', 'cluster']

/**
 * The text of `INFO`: `field:value` lines in sections. Clients wait until `loading` is 0, and read the version, the
 * role and the policy; redis-cli --stat reads the counts.
 * @param sizes the number of keys in each database
 * @param isLimited returns only the sections that every user may see
 */
export function infoOf(port: Port, sections: readonly string[], sizes: readonly number[], isLimited: boolean): string {
  const isAll = sections.length === 0 || sections.some((name) => ['default', 'all', 'everything'].includes(name))
  const wanted = BY_DEFAULT.filter(
    (name) => (isAll || sections.includes(name)) && (!isLimited || FOR_ALL.includes(name)),
  )
  return wanted.map((name) => textOf(name, SECTIONS[name]?.(port, sizes) ?? {})).join('\r\n')
}

function textOf(name: string, section: Section): string {
  const title = `# ${name[0]?.toUpperCase()}${name.slice(1)}`
  return [title, ...Object.entries(section).map(([field, value]) => `${field}:${value}`), ''].join('\r\n')
}

function mebibytes(bytes: number): string {
  return `${(bytes / 2 ** 20).toFixed(2)}M`
}

const SECTIONS: Readonly<Record<string, (port: Port, sizes: readonly number[]) => Section>> = {
  server: ({ port, counts, runtime }) => {
    const seconds = Math.floor((runtime.now() - counts.sinceMs) / 1000)
    return {
      redis_version: REDIS_VERSION,
      redis_mode: 'standalone',
      process_id: process.pid,
      tcp_port: port,
      server_time_usec: runtime.wall() * 1000,
      uptime_in_seconds: seconds,
      uptime_in_days: Math.floor(seconds / 86_400),
    }
  },
  clients: ({ sessions, waiters }) => ({ connected_clients: sessions.size, blocked_clients: waiters.count }),
  memory: ({ replica, scripts }) => {
    const { liveBytes, memoryLimitBytes } = replica.metrics()
    const [used, limit] = [liveBytes ?? 0, memoryLimitBytes ?? 0]
    return {
      used_memory: used,
      used_memory_human: mebibytes(used),
      used_memory_rss: process.memoryUsage.rss(),
      maxmemory: limit,
      maxmemory_human: mebibytes(limit),
      maxmemory_policy: 'noeviction',
      number_of_cached_scripts: scripts.size,
    }
  },
  persistence: ({ replica }) => {
    const isLoading = replica.notReady !== null
    return { loading: isLoading ? 1 : 0, ...(isLoading && { loading_eta_seconds: 1 }), rdb_last_bgsave_status: 'ok' }
  },
  stats: ({ counts, channels }) => ({
    total_connections_received: counts.connections,
    total_commands_processed: counts.commands,
    rejected_connections: counts.refused,
    pubsub_channels: [...channels.names('channels')].length,
    pubsub_patterns: [...channels.names('patterns')].length,
  }),
  // Clients assume that a server whose role is not master refuses writes. The ID is the same on all replicas of a
  // cluster: `epaxos import` recognizes its own target by it.
  replication: ({ replica }) => ({ role: 'master', connected_slaves: 0, master_replid: replica.clusterId ?? '' }),
  // This section is about Redis Cluster, that is, sharding.
  cluster: () => ({ cluster_enabled: 0 }),
  epaxos: ({ replica }) => {
    const { cluster, id, epoch, ready, reason } = replica.quickStatus()
    return {
      cluster,
      replica: id ?? '',
      epoch,
      ready: ready ? 1 : 0,
      ...(reason !== '' && { reason }),
      scripts_with_undeclared_keys: replica.metrics().undeclaredScripts,
    }
  },
  keyspace: (_, sizes) => {
    const filled = sizes.flatMap((count, database) => (count === 0 ? [] : [[`db${database}`, `keys=${count}`]]))
    return Object.fromEntries(filled)
  },
}
