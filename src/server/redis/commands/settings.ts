import { COMMAND_LIMIT_RANGES } from '../../../consensus/execution/allowance.ts'
import { DATABASES } from '../../../store/encoding/databases.ts'
import type { Port } from '../planning/call.ts'
import { RedisError } from '../resp/errors.ts'
import { MAX_COMMAND_BYTES } from '../resp/parser.ts'
import { MAX_SLOW_LOG_LENGTH } from '../state/slow-log.ts'

/** Settings that are fixed on every replica. `CONFIG SET` accepts only the current value. */
const FIXED: Readonly<Record<string, string>> = {
  appendfsync: 'always',
  appendonly: 'yes',
  databases: String(DATABASES),
  'maxmemory-policy': 'noeviction',
  'proto-max-bulk-len': String(MAX_COMMAND_BYTES),
  save: '',
  timeout: '0',
}

/** Clients can set these, and read them back. Their only effect here is `Channels.notifiesWildcards`. */
const WITHOUT_EFFECT: Readonly<Record<string, string>> = {
  'busy-reply-threshold': '5000',
  'client-query-buffer-limit': '1073741824',
  'hash-max-listpack-entries': '512',
  'hash-max-listpack-value': '64',
  'hash-max-ziplist-entries': '512',
  'hash-max-ziplist-value': '64',
  'hll-sparse-max-bytes': '3000',
  hz: '10',
  'latency-monitor-threshold': '0',
  'list-compress-depth': '0',
  'list-max-listpack-size': '-2',
  'list-max-ziplist-size': '-2',
  'lua-time-limit': '5000',
  'maxmemory-samples': '5',
  'min-replicas-to-write': '0',
  'notify-keyspace-events': '',
  'rdb-key-save-delay': '0',
  'set-max-intset-entries': '512',
  'stream-node-max-bytes': '4096',
  'stream-node-max-entries': '100',
  'tcp-keepalive': '300',
  'zset-max-listpack-entries': '128',
  'zset-max-listpack-value': '64',
  'zset-max-ziplist-entries': '128',
  'zset-max-ziplist-value': '64',
}

/** Memory units: `k` is 1000 bytes, `kb` is 1024. */
const UNITS: Readonly<Record<string, number>> = { k: 1e3, kb: 1024, m: 1e6, mb: 1 << 20, g: 1e9, gb: 1 << 30 }

/** The settings of `CONFIG GET`, by name. */
export function settingsOf({ host, port, settings, replica, slowLog, maxConnections }: Port): Map<string, string> {
  const own = {
    bind: host,
    port: String(port),
    maxmemory: String(replica.metrics().memoryLimitBytes ?? 0),
    'max-command-work-ms': String(replica.maxAllowances.limits.maxCommandWorkMs),
    'max-command-memory-bytes': String(replica.maxAllowances.limits.maxCommandMemoryBytes),
    'slowlog-log-slower-than': String(slowLog.thresholdUs),
    'slowlog-max-len': String(slowLog.maxLength),
    ...(Number.isFinite(maxConnections) && { maxclients: String(maxConnections) }),
  }
  return new Map([...Object.entries({ ...FIXED, ...WITHOUT_EFFECT, ...own }), ...settings])
}

/** Applies `CONFIG SET`. Throws for an unknown setting, an invalid value, or a change to a fixed setting. */
export function changeSetting(port: Port, name: string, value: string): void {
  const known = name.toLowerCase()
  const failure = (why: string) =>
    new RedisError(`ERR CONFIG SET failed (possibly related to argument '${name}') - ${why}`)
  const integer = (min: number, max: number) => {
    if (/^-?\d+$/.test(value) && Number(value) >= min && Number(value) <= max) return Number(value)
    throw failure(`argument must be between ${min} and ${max} inclusive`)
  }
  if (known === 'notify-keyspace-events') port.channels.notifiesWildcards = value !== ''
  if (Object.hasOwn(WITHOUT_EFFECT, known)) port.settings.set(known, value)
  else if (known === 'slowlog-log-slower-than') port.slowLog.thresholdUs = integer(-1, Number.MAX_SAFE_INTEGER)
  else if (known === 'slowlog-max-len') port.slowLog.maxLength = integer(0, MAX_SLOW_LOG_LENGTH)
  else if (known === 'max-command-work-ms' || known === 'max-command-memory-bytes') {
    const limit = known === 'max-command-work-ms' ? 'maxCommandWorkMs' : 'maxCommandMemoryBytes'
    port.replica.maxAllowances.set(limit, value === '0' ? null : integer(...COMMAND_LIMIT_RANGES[limit]))
  } else if (known === 'maxmemory') {
    const [, digits, unit = ''] = /^(\d+)(b|kb?|mb?|gb?)?$/i.exec(value) ?? []
    if (digits === undefined) throw failure('argument must be a memory value')
    const bytes = Math.min(Number(digits) * (UNITS[unit.toLowerCase()] ?? 1), Number.MAX_SAFE_INTEGER)
    // In Redis, 0 removes the limit. Here it restores the configured one.
    port.replica.setMemoryLimit(bytes === 0 ? null : bytes)
  } else {
    const fixed = settingsOf(port).get(known)
    if (fixed === undefined)
      throw new RedisError(`ERR Unknown option or number of arguments for CONFIG SET - '${name}'`)
    if (fixed !== value.toLowerCase()) throw failure(`the value is fixed at '${fixed}'`)
  }
}
