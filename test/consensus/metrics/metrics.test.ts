import { setTimeout } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { prometheusText } from '../../../src/consensus/metrics/prometheus.ts'
import type { Status } from '../../../src/consensus/node/base/requests.ts'
import { ask, codeOf, raw } from '../../server/http/ask.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { throws } from '../../support/throws.ts'
import { until } from '../../support/until.ts'
import { queries } from '../../system/deploy/files.ts'
import { type Family, parse, type Sample } from './families.ts'

const test = suite('GET /metrics')

let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open({ count: 3, durability: 'fsync' })
})
test.after(() => replicas.close())

/** The names are a stable interface: dashboards and alerts use them. */
const PROMISED = `
counter epaxos_budget_disconnections_total
counter epaxos_budget_waits_total
counter epaxos_calls_total
counter epaxos_checkpoint_failures_total
counter epaxos_checkpoint_requests_deferred_total
counter epaxos_checkpoint_sent_bytes_total
counter epaxos_checkpoints_installed_total
counter epaxos_checkpoints_total
counter epaxos_client_websockets_dropped_total
counter epaxos_commands_over_limit_total resource
counter epaxos_commits_total path
counter epaxos_epoch_rollovers_total
counter epaxos_executed_commands_total
counter epaxos_executed_cycles_total
counter epaxos_executed_instances_total
counter epaxos_false_suspicions_total
counter epaxos_follower_forwarded_total
counter epaxos_follower_loads_total
counter epaxos_follower_streams_total
counter epaxos_followers_checkpoints_total
counter epaxos_followers_sent_bytes_total
counter epaxos_forwarded_commands_total
counter epaxos_forwarding_fallbacks_total
counter epaxos_halted_groups_total reason
counter epaxos_invalid_batches_total
counter epaxos_journal_appends_total
counter epaxos_noops_total
counter epaxos_peer_drops_total reason
counter epaxos_peer_requests_deferred_total
counter epaxos_quorum_read_keys_total
counter epaxos_quorum_read_waits_total for
counter epaxos_quorum_reads_total outcome
counter epaxos_recoveries_total
counter epaxos_responses_total code outcome
counter epaxos_session_sweeps_total
counter epaxos_session_ticks_total
counter epaxos_truncated_instances_total
counter epaxos_undeclared_key_scripts_total
gauge epaxos_admission_cost_limit
gauge epaxos_admission_inflight_cost
gauge epaxos_admission_latency_seconds
gauge epaxos_agreed_time_known
gauge epaxos_backlog_bytes
gauge epaxos_backlog_instances
gauge epaxos_budget_limit_bytes
gauge epaxos_budget_used_bytes
gauge epaxos_budget_waiting
gauge epaxos_certificate_expiry_timestamp_seconds
gauge epaxos_checkpoint_bytes
gauge epaxos_checkpoint_fetch_received_bytes
gauge epaxos_checkpoint_fetch_remaining_seconds
gauge epaxos_checkpoint_fetch_size_bytes
gauge epaxos_client_connections
gauge epaxos_client_websockets
gauge epaxos_clock_offset_seconds
gauge epaxos_cluster_format_version
gauge epaxos_cluster_state_machine_version
gauge epaxos_committed_slot row
gauge epaxos_disk_free_bytes
gauge epaxos_disk_full
gauge epaxos_disk_nearly_full
gauge epaxos_epoch
gauge epaxos_executed_slot row
gauge epaxos_follower_age_seconds
gauge epaxos_followers
gauge epaxos_followers_log_bytes
gauge epaxos_followers_max_age_seconds
gauge epaxos_full_forwarding
gauge epaxos_inflight_instances
gauge epaxos_info cluster durability engine format id journal server version
gauge epaxos_journal_bytes
gauge epaxos_journal_file_bytes
gauge epaxos_journal_full
gauge epaxos_journal_write_seconds
gauge epaxos_lagging
gauge epaxos_memory_full
gauge epaxos_memory_limit_bytes
gauge epaxos_memory_limited_by_disk
gauge epaxos_memory_own_limit_bytes
gauge epaxos_memory_used_bytes
gauge epaxos_oldest_uncommitted_seconds
gauge epaxos_peer_memory_bytes
gauge epaxos_peer_round_trip_seconds peer
gauge epaxos_peer_share_bytes
gauge epaxos_peer_up peer
gauge epaxos_pending_groups
gauge epaxos_queued_bytes
gauge epaxos_ready
gauge epaxos_replay_seconds
gauge epaxos_session_memory_bytes
gauge epaxos_session_requests
gauge epaxos_session_result_bytes
gauge epaxos_session_share_bytes
gauge epaxos_session_tombstones
gauge epaxos_sessions
gauge epaxos_spilled_batch_bytes
gauge epaxos_timers_failed
gauge epaxos_timers_overdue_seconds
gauge epaxos_timers_pending
histogram epaxos_response_seconds le
`

/** The process metrics from `@prometheus-io/client`. */
const OF_PROCESS = [
  'process_cpu_seconds_total',
  'process_resident_memory_bytes',
  ...(process.platform === 'linux' ? ['process_open_fds'] : []),
  'nodejs_eventloop_lag_max_seconds',
  'nodejs_heap_size_used_bytes',
  'nodejs_gc_duration_seconds',
]

async function scrape(at = 0): Promise<Family[]> {
  const { status, headers, text } = await ask(replicas.url(at), 'GET', '/metrics')
  assert.is(status, 200)
  assert.is(headers['content-type'], 'text/plain; version=0.0.4; charset=utf-8')
  return parse(text)
}

function valueIn(families: readonly Family[], name: string, labels: Record<string, string> = {}): number | undefined {
  const samples = families.flatMap((family) => family.samples)
  const wanted = JSON.stringify(Object.entries(labels).sort())
  return samples.find((one) => one.name === name && JSON.stringify(Object.entries(one.labels).sort()) === wanted)?.value
}

test('the names are the promised ones', async () => {
  await ask(replicas.url(0), 'PUT', '/kv/a', 'x')
  const families = await scrape()
  const own = families.filter(({ name }) => name.startsWith('epaxos_'))
  const described = own.map(({ name, kind, samples }) => {
    const labels = new Set(samples.flatMap((sample) => Object.keys(sample.labels)))
    return [kind, name, ...[...labels].sort()].join(' ')
  })
  const promised = PROMISED.trim().split('\n')
  assert.equal(described.sort(), promised)
  for (const name of OF_PROCESS)
    assert.ok(
      families.some((family) => family.name === name),
      name,
    )
  for (const { help } of own) assert.match(help, /^[A-Z].*\.$/)
})

test('each series occurs once with a valid value, and histogram buckets accumulate to their count', async () => {
  const families = await scrape()
  for (const { kind, name: family, samples } of families) {
    const series = samples.map(({ name, labels }) => JSON.stringify([name, Object.entries(labels).sort()]))
    assert.is(new Set(series).size, series.length, family)
    for (const [i, { labels, value }] of samples.entries()) {
      assert.ok(kind === 'gauge' ? !Number.isNaN(value) : value >= 0, family)
      const { le, ...others } = labels
      if (le === '+Inf') {
        assert.is(valueIn(families, `${family}_count`, others), value, family)
        assert.type(valueIn(families, `${family}_sum`, others), 'number', family)
      } else if (le !== undefined) {
        const next = samples[i + 1] as Sample
        assert.ok(next.labels.le === '+Inf' || Number(next.labels.le) > Number(le), family)
        assert.ok(next.value >= value, family)
      }
    }
  }
})

test('the metrics match GET /status', async () => {
  for (let i = 0; i < 20; i++)
    await ask(replicas.url(0), 'PUT', `/kv/${i}`, 'x', { 'Epaxos-Session': 's', 'Epaxos-Request': `${i + 1}` })
  await until(() => {
    const { committed, executed } = replicas.replica(0).status()
    return committed.join() === executed.join()
  }, 'everything has executed')
  const status = JSON.parse((await ask(replicas.url(0), 'GET', '/status')).text) as Status
  const families = await scrape()
  for (const path of ['fast', 'slow', 'recovered'] as const) {
    assert.is(valueIn(families, 'epaxos_commits_total', { path }), status.counts[path], path)
  }
  assert.is(valueIn(families, 'epaxos_executed_commands_total'), status.counts.commands)
  assert.is(valueIn(families, 'epaxos_sessions'), status.sessions.open)
  assert.is(valueIn(families, 'epaxos_session_requests'), 20)
  assert.is(valueIn(families, 'epaxos_replay_seconds'), status.replayMs * 1e-3)
  for (const [row, slot] of status.committed.entries()) {
    assert.is(valueIn(families, 'epaxos_committed_slot', { row: String(row) }), slot)
  }
  assert.is(valueIn(families, 'epaxos_ready'), 1)
  assert.ok((valueIn(families, 'epaxos_disk_free_bytes') as number) > 1e6)
  assert.ok((valueIn(families, 'epaxos_journal_bytes') as number) > 1000)
  assert.is(valueIn(families, 'epaxos_peer_up', { peer: '2' }), 1)
  assert.is(valueIn(families, 'epaxos_peer_up', { peer: '0' }), undefined)
})

test('an absent value has no sample, as 0 would trigger an alert: a certificate, the disk of a learner', async () => {
  assert.is(valueIn(await scrape(), 'epaxos_certificate_expiry_timestamp_seconds'), undefined)
  const info = { id: '', cluster: '', version: '', format: '', durability: '', engine: '', server: '', journal: '' }
  const numbers = { ...replicas.replica(0).metrics(), connections: 0, clientWebSockets: 0, clientsDropped: 0 }
  for (const freeBytes of [5, null, 7]) {
    const value = valueIn(parse(await prometheusText(info, { ...numbers, freeBytes })), 'epaxos_disk_free_bytes')
    assert.is(value, freeBytes ?? undefined)
  }
})

test('a label has only the three escapes that the text format defines', async () => {
  const numbers = { ...replicas.replica(0).metrics(), connections: 0, clientWebSockets: 0, clientsDropped: 0 }
  const text = await prometheusText({ cluster: 'a"b\\c\nd\te' }, numbers)
  assert.is(/^epaxos_info.*$/m.exec(text)?.[0], 'epaxos_info{cluster="a\\"b\\\\c\\nd\te"} 1')
})

test('the process metrics start no timer that wakes an idle replica, and export no empty series of one', async () => {
  const numbers = { ...replicas.replica(0).metrics(), connections: 0, clientWebSockets: 0, clientsDropped: 0 }
  // The first scrape of a module starts the timers, so this one is loaded again.
  const url = new URL('../../../src/consensus/metrics/prometheus.ts?again', import.meta.url)
  const again: { prometheusText: typeof prometheusText } = await import(url.href)
  using intervals = recordedIntervals()
  assert.not.match(await again.prometheusText({}, numbers), 'eventloop_utilization')
  assert.equal(intervals.delaysMs, [2 ** 31 - 1])
})

function recordedIntervals(): Disposable & { delaysMs: number[] } {
  const { setInterval } = globalThis
  const delaysMs: number[] = []
  const record = (act: () => void, ms: number) => {
    delaysMs.push(ms)
    return setInterval(act, ms)
  }
  Object.assign(globalThis, { setInterval: record })
  return { delaysMs, [Symbol.dispose]: () => Object.assign(globalThis, { setInterval }) }
}

test('the status keeps its fields', async () => {
  const status = JSON.parse((await ask(replicas.url(0), 'GET', '/status')).text) as Status
  const { counts, sessions, catchUp, ...others } = status
  assert.equal(Object.keys(catchUp).sort(), ['bytes', 'installed', 'receivedBytes', 'remainingMs'])
  assert.equal(Object.keys(counts).sort(), 'commands,cycles,deferred,dropped,fast,noop,recovered,slow'.split(','))
  assert.equal(Object.keys(sessions).sort(), ['bytes', 'open', 'requests'])
  const names =
    'certificateUntil,cluster,clusterId,clusterVersion,committed,durability,engine,epoch,executed,followers,' +
    'following,format,fullForwarding,id,journal,journalBytes,journalFileBytes,journalWriteMs,memory,' +
    'oldestUncommittedMs,ready,reason,replayMs,replicas,' +
    'rollovers,roundTripMs,secrets,server,shards,stateHash,time,version,warnings'
  assert.equal(Object.keys(others).sort(), names.split(','))
  for (const count of [...Object.values(counts), ...Object.values(sessions)]) assert.type(count, 'number')
})

test('responses are counted by outcome, and successful ones by latency', async () => {
  const before = await scrape()
  for (let i = 0; i < 5; i++) await ask(replicas.url(0), 'GET', '/kv/a')
  const after = await scrape()
  const grown = (name: string, labels?: Record<string, string>) =>
    (valueIn(after, name, labels) ?? Number.NaN) - (valueIn(before, name, labels) ?? Number.NaN)
  assert.is(grown('epaxos_responses_total', { outcome: 'done' }), 5)
  assert.is(grown('epaxos_response_seconds_count'), 5)
  assert.ok(grown('epaxos_response_seconds_sum') > 0)
  assert.is(valueIn(after, 'epaxos_responses_total', { outcome: 'refused', code: 'busy' }), 0)
})

/** Throws if a query names a metric that a replica does not have, or a label value that it never gives. */
function checkQuery(query: string, families: readonly Family[]): void {
  const samples = families.flatMap((family) => family.samples)
  const names = [...query.matchAll(/\b(up\b|(?:epaxos|process|nodejs)_\w+)(?:\{([^}]*)\})?/g)]
  if (names.length === 0) throw new Error(`no metric of a replica: ${query}`)
  for (const [whole, name, selector = ''] of names) {
    const wanted = [...selector.matchAll(/(\w+)="([^"]*)"/g)].filter(([, label]) => label !== 'job')
    const fits = ({ labels }: (typeof samples)[0]) => wanted.every(([, label = '', value]) => labels[label] === value)
    // Prometheus has this one itself; and what a replica has not, such as a certificate, is without samples.
    const isKnown = name === 'up' || (wanted.length === 0 && families.some((family) => family.name === name))
    if (!isKnown && !samples.some((one) => one.name === name && fits(one))) throw new Error(`no replica has ${whole}`)
  }
  const labels = new Set(['job', 'instance', ...samples.flatMap((one) => Object.keys(one.labels))])
  const grouped = [...query.matchAll(/\bby \(([^)]*)\)/g)].flatMap(([, list = '']) => list.split(', '))
  const unknown = grouped.find((label) => !labels.has(label))
  if (unknown !== undefined) throw new Error(`no metric has the label ${unknown}`)
}

test('the alerts and the dashboard query only metrics that a replica has', async () => {
  const families = await scrape()
  for (const query of queries()) checkQuery(query, families)
  throws(() => checkQuery('epaxos_nonsense > 0', families), /no replica has epaxos_nonsense/)
  throws(() => checkQuery('epaxos_commits_total{path="x"}', families), /no replica has epaxos_commits/)
  throws(() => checkQuery('sum by (nonsense) (epaxos_ready)', families), /no metric has the label nonsense/)
})

test('the dashboard shows a single pause of the process', async () => {
  const [lag] = queries().flatMap((query) => query.match(/nodejs_eventloop_lag\w*/g) ?? [])
  const PAUSE_S = 0.3
  await scrape()
  // More than a hundred quiet moments, each of which counts as much as the pause.
  await setTimeout(2000)
  const start = performance.now()
  while (performance.now() < start + PAUSE_S * 1000);
  await setTimeout(20)
  assert.ok((valueIn(await scrape(), lag as string) as number) > 0.9 * PAUSE_S, lag)
})

test('drops are counted by reason', async () => {
  const dropped = () => replicas.replica(0).metrics().dropped
  const families = await scrape()
  const reasons = families
    .find(({ name }) => name === 'epaxos_peer_drops_total')
    ?.samples.map(({ labels }) => labels.reason)
  const all = 'ballot connection corrupt epoch field handshake heartbeat link malformed refused slot'
  assert.equal(reasons?.sort(), all.split(' '))
  const { connection } = dropped()
  await raw(replicas.peerPort(0), 'GET / HTTP/1.1\r\nHost: x\r\n\r\n')
  await until(() => dropped().connection === (connection as number) + 1, 'the connection is counted')
  assert.equal({ ...dropped(), connection: 0 }, Object.fromEntries(all.split(' ').map((reason) => [reason, 0])))
})

test('with a secret, /metrics requires authentication; it is available before the replica is ready', async () => {
  const guarded = await Replicas.open({ count: 1, secret: 'open sesame' })
  try {
    const url = guarded.url(0)
    const refused = await ask(url, 'GET', '/metrics')
    assert.equal([refused.status, codeOf(refused)], [401, 'unauthorized'])
    const headers = { Authorization: 'Bearer open sesame' }
    assert.is((await ask(url, 'GET', '/metrics', '', headers)).status, 200)
    assert.is((await ask(url, 'HEAD', '/metrics', '', headers)).text, '')
    assert.is((await ask(url, 'POST', '/metrics', '', headers)).status, 405)
  } finally {
    await guarded.close()
  }
})

test.run()
