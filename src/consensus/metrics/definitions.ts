/** Describes how a metric is exported. */
export interface MetricDefinition {
  /** The Prometheus name. Several entries share a name if their `labels` differ. */
  readonly name: `epaxos_${string}`
  readonly kind: 'counter' | 'gauge' | 'histogram'
  readonly help: string
  readonly labels?: Readonly<Record<string, string>>
  /** For a metric with several values, the label that distinguishes them. */
  readonly by?: string
}

const COMMITS = 'Instances committed by this replica, by path: fast (one round trip), slow (two) or recovered.'

const RESPONSES = 'Responses to command groups, by outcome: done, refused (not applied) or unknown (possibly applied).'

const CALLS =
  'Executions of JSON commands that this replica took, by outcome: done, failed (the function threw) or exceeded ' +
  '(the attempt reached a limit, and was repeated or refused).'

const READ_WAITS = 'Keys of quorum and token reads that waited for an instance to execute, or for its payload.'

/**
 * The metrics that `GET /metrics` exports. Keys that end in `Ms` are exported in seconds. The names are a stable
 * interface. A new metric needs an entry here and a source in `src/consensus/node/member`.
 *
 * Names follow the Prometheus conventions, which the tests check with `promtool`. Several values share a name, and
 * differ in a label, only if their sum makes sense. A label is never a key, a session or an address.
 */
export const METRICS = {
  ready: gauge('epaxos_ready', 'Whether the replica is ready to serve clients (1 or 0).'),
  lagging: gauge('epaxos_lagging', 'Whether execution does not keep up with a majority of the members (1 or 0).'),
  epoch: gauge('epaxos_epoch', 'Current epoch. Each membership change, cluster upgrade or rollover starts a new one.'),
  format: gauge(
    'epaxos_cluster_format_version',
    'Format version that the cluster uses. The binary may support a newer one.',
  ),
  machineVersion: gauge('epaxos_cluster_state_machine_version', 'State machine version that the cluster uses.'),
  rollovers: counter(
    'epaxos_epoch_rollovers_total',
    'Epoch rollovers: new epochs with the same members, started because the backlog grew too large.',
  ),
  up: gauge('epaxos_peer_up', 'Whether this replica considers the peer up (1 or 0).', { by: 'peer' }),
  roundTripMs: gauge('epaxos_peer_round_trip_seconds', 'Round-trip time to the peer; 0 if unknown.', { by: 'peer' }),

  fast: counter('epaxos_commits_total', COMMITS, { labels: { path: 'fast' } }),
  slow: counter('epaxos_commits_total', COMMITS, { labels: { path: 'slow' } }),
  recovered: counter('epaxos_commits_total', COMMITS, { labels: { path: 'recovered' } }),
  noop: counter('epaxos_noops_total', 'Instances committed as no-ops, by any replica.'),
  recoveries: counter('epaxos_recoveries_total', 'Instance recoveries started by this replica.'),
  falseSuspicions: counter(
    'epaxos_false_suspicions_total',
    'Times that a peer was suspected to be down but was only slow.',
  ),
  deferred: counter(
    'epaxos_peer_requests_deferred_total',
    'Peer messages dropped because of a rate limit, a full link or a slow disk. They are retried.',
  ),
  dropped: counter(
    'epaxos_peer_drops_total',
    'Messages and connections dropped on the peer port because they were invalid or not allowed.',
    {
      by: 'reason',
    },
  ),
  committed: gauge(
    'epaxos_committed_slot',
    'Highest slot of the row up to which all instances are committed or executed on this replica.',
    {
      by: 'row',
    },
  ),
  executed: gauge(
    'epaxos_executed_slot',
    'Highest slot of the row up to which all instances are executed on this replica.',
    { by: 'row' },
  ),
  timeKnown: gauge('epaxos_agreed_time_known', 'Whether this replica knows the agreed time, which TTLs need (1 or 0).'),
  clockOffsetMs: gauge('epaxos_clock_offset_seconds', 'How far the local clock is ahead of the agreed time.'),
  oldestUncommittedMs: gauge('epaxos_oldest_uncommitted_seconds', 'Age of the oldest uncommitted instance.'),

  instances: counter('epaxos_executed_instances_total', 'Executed instances.'),
  backlogInstances: gauge(
    'epaxos_backlog_instances',
    'Instances retained because a member may not have executed them yet.',
  ),
  backlogBytes: gauge('epaxos_backlog_bytes', 'Approximate size of the backlog, in memory and in the journal.'),
  peerMemoryBytes: gauge(
    'epaxos_peer_memory_bytes',
    'Estimated memory held for peers or from them: the backlog, waiting batches, send queues and a learner.',
  ),
  peerShareBytes: gauge('epaxos_peer_share_bytes', 'The smallest share of memory for peers among the members.'),
  spilledBytes: gauge('epaxos_spilled_batch_bytes', 'Size of the unexecuted batches that are only in the journal.'),
  sessionMemoryBytes: gauge('epaxos_session_memory_bytes', 'Estimated memory of all sessions and tombstones.'),
  sessionShareBytes: gauge(
    'epaxos_session_share_bytes',
    'The smallest share of memory for sessions among the members.',
  ),
  truncatedInstances: counter(
    'epaxos_truncated_instances_total',
    'Instances truncated after all members executed them.',
  ),
  commands: counter('epaxos_executed_commands_total', 'Executed commands.'),
  cycles: counter(
    'epaxos_executed_cycles_total',
    'Executed dependency cycles: strongly connected components of more than one instance.',
  ),
  voidBatches: counter(
    'epaxos_invalid_batches_total',
    'Malformed batches from a faulty peer, which every replica skips.',
  ),
  undeclaredScripts: counter(
    'epaxos_undeclared_key_scripts_total',
    'Runs of scripts that may write, from clients of this replica, that were retried because of an undeclared key.',
  ),
  forwardedCommands: counter(
    'epaxos_forwarded_commands_total',
    'Commands from clients of this replica that it forwarded to another member, to avoid conflicts.',
  ),
  fullForwarding: gauge(
    'epaxos_full_forwarding',
    'Whether one member proposes the writes of all regions, because conflicts were frequent (1 or 0).',
  ),
  forwardingFallbacks: counter(
    'epaxos_forwarding_fallbacks_total',
    'Times that this replica proposed forwarded commands itself, because their target had failed or was late.',
  ),
  resends: counter(
    'epaxos_halted_groups_total',
    'Times that a command group halted, so that its rest had to be resent: for work, reply, growth, order or expiry.',
    { by: 'reason' },
  ),
  exceeded: counter(
    'epaxos_commands_over_limit_total',
    'Commands from clients of this replica that were refused for their work, memory, reply or growth.',
    { by: 'resource' },
  ),
  callsDone: counter('epaxos_calls_total', CALLS, { labels: { outcome: 'done' }, by: 'command' }),
  callsFailed: counter('epaxos_calls_total', CALLS, { labels: { outcome: 'failed' }, by: 'command' }),
  callsExceeded: counter('epaxos_calls_total', CALLS, { labels: { outcome: 'exceeded' }, by: 'command' }),
  sessions: gauge('epaxos_sessions', 'Open sessions.'),
  sessionRequests: gauge('epaxos_session_requests', 'Request numbers that sessions retain for deduplication.'),
  sessionBytes: gauge('epaxos_session_result_bytes', 'Accounted size of the results that sessions retain for retries.'),
  tombstones: gauge('epaxos_session_tombstones', 'Names of closed sessions that are still retained.'),
  ticks: counter('epaxos_session_ticks_total', 'Ticks of the session clock since the cluster was bootstrapped.'),
  sweeps: counter('epaxos_session_sweeps_total', 'Session sweeps and ticks since the cluster was bootstrapped.'),

  done: counter('epaxos_responses_total', RESPONSES, { labels: { outcome: 'done' } }),
  refused: counter('epaxos_responses_total', RESPONSES, { labels: { outcome: 'refused' }, by: 'code' }),
  unknown: counter('epaxos_responses_total', RESPONSES, { labels: { outcome: 'unknown' }, by: 'code' }),
  responseMs: {
    ...gauge('epaxos_response_seconds', 'Latency of command groups with outcome done, from arrival to response.'),
    kind: 'histogram',
  },
  reads: counter('epaxos_quorum_reads_total', 'Groups of quorum reads, which bypass the log, by outcome.', {
    by: 'outcome',
  }),
  readKeys: counter('epaxos_quorum_read_keys_total', 'Keys read without the log: by quorum reads, or up to a token.'),
  readsWaited: counter('epaxos_quorum_read_waits_total', READ_WAITS, { labels: { for: 'execution' } }),
  readsBlocked: counter('epaxos_quorum_read_waits_total', READ_WAITS, { labels: { for: 'payload' } }),
  running: gauge('epaxos_inflight_instances', 'Instances proposed by this replica and not yet executed.'),
  runningWork: gauge('epaxos_admission_inflight_cost', 'Estimated cost of the in-flight commands, in work units.'),
  runningLimit: gauge(
    'epaxos_admission_cost_limit',
    'Limit on the in-flight cost, in work units. It adapts to the latency.',
  ),
  flightMs: gauge('epaxos_admission_latency_seconds', 'Average time from proposal to execution.'),
  waiting: gauge('epaxos_pending_groups', 'Command groups that await a response.'),
  waitingBytes: gauge('epaxos_queued_bytes', 'Size of the commands that wait to be proposed.'),

  journalBytes: gauge('epaxos_journal_bytes', 'Size of the journal (write-ahead log).'),
  journalFileBytes: gauge(
    'epaxos_journal_file_bytes',
    'Size of the journal on disk, including free space in its files.',
  ),
  journalValues: counter('epaxos_journal_appends_total', 'Entries appended to the journal since it was created.'),
  journalWriteMs: gauge(
    'epaxos_journal_write_seconds',
    'Moving average of the time until a journal append is durable.',
  ),
  checkpoints: counter('epaxos_checkpoints_total', 'Checkpoints written.'),
  journalFull: gauge('epaxos_journal_full', 'Whether the journal fills its share of the disk (1 or 0).'),
  checkpointFailures: counter('epaxos_checkpoint_failures_total', 'Checkpoints that failed or did not fit.'),
  checkpointBytes: gauge('epaxos_checkpoint_bytes', 'Size of the latest checkpoint.'),
  checkpointsInstalled: counter('epaxos_checkpoints_installed_total', 'Checkpoints received from peers and installed.'),
  checkpointSentBytes: counter('epaxos_checkpoint_sent_bytes_total', 'Checkpoint bytes sent to peers.'),
  checkpointRequestsDeferred: counter(
    'epaxos_checkpoint_requests_deferred_total',
    'Checkpoint requests from peers that were deferred because no checkpoint was recent enough.',
  ),
  fetchedBytes: gauge(
    'epaxos_checkpoint_fetch_received_bytes',
    'Bytes received so far of the checkpoint being fetched from a peer.',
  ),
  fetchBytes: gauge('epaxos_checkpoint_fetch_size_bytes', 'Size of the checkpoint being fetched; 0 if there is none.'),
  fetchRemainingMs: gauge(
    'epaxos_checkpoint_fetch_remaining_seconds',
    'Estimated time until the checkpoint is fetched; 0 if unknown.',
  ),
  replayMs: gauge('epaxos_replay_seconds', 'Duration of the latest journal replay.'),
  freeBytes: gauge('epaxos_disk_free_bytes', 'Free disk space at the latest check.'),
  nearlyFull: gauge('epaxos_disk_nearly_full', 'Whether writes are refused because the disk is nearly full (1 or 0).'),
  full: gauge('epaxos_disk_full', 'Whether the replica has stopped participating because the disk is full (1 or 0).'),
  pendingTimers: gauge('epaxos_timers_pending', 'Timers that have yet to run their command.'),
  failedTimers: gauge('epaxos_timers_failed', 'Timers that have failed, and wait to be retried or deleted.'),
  timersOverdueMs: gauge('epaxos_timers_overdue_seconds', 'How long ago the earliest pending timer was due.'),
  liveBytes: gauge('epaxos_memory_used_bytes', 'Logical size of the state, which counts against the memory limit.'),
  memoryLimitBytes: gauge('epaxos_memory_limit_bytes', 'Memory limit of the cluster: the smallest among the members.'),
  ownMemoryLimitBytes: gauge('epaxos_memory_own_limit_bytes', 'Memory limit of this replica.'),
  memoryLimitedByDisk: gauge('epaxos_memory_limited_by_disk', 'Whether its disk sets its memory limit (1 or 0).'),
  memoryFull: gauge('epaxos_memory_full', 'Whether writes that add data are refused at the memory limit (1 or 0).'),
  budgetUsedBytes: gauge('epaxos_budget_used_bytes', 'Memory held or reserved for clients: requests and replies.'),
  budgetLimitBytes: gauge('epaxos_budget_limit_bytes', 'Memory budget for the clients of all ports together.'),
  budgetWaiting: gauge('epaxos_budget_waiting', 'Requests and replies that wait for their turn, or for memory.'),
  budgetWaits: counter('epaxos_budget_waits_total', 'Times that a request or reply waited for the memory budget.'),
  budgetDisconnections: counter(
    'epaxos_budget_disconnections_total',
    'Clients disconnected because they held memory that others needed, and made no progress.',
  ),
  certificateExpiresAtMs: gauge(
    'epaxos_certificate_expiry_timestamp_seconds',
    'Unix time at which the TLS certificate or its CA expires.',
  ),

  followers: gauge('epaxos_followers', 'Followers that are connected to this member.'),
  followersMaxAgeMs: gauge('epaxos_followers_max_age_seconds', 'The largest lag of those followers that have a state.'),
  followersLogBytes: gauge('epaxos_followers_log_bytes', 'Memory of the recent writes that are kept for followers.'),
  followersSentBytes: counter(
    'epaxos_followers_sent_bytes_total',
    'Bytes of writes and checkpoints sent to followers.',
  ),
  followersCheckpoints: counter('epaxos_followers_checkpoints_total', 'Checkpoints that were taken for followers.'),
  followerAgeMs: gauge('epaxos_follower_age_seconds', 'On a follower with a state: the bound on its staleness.'),
  followerLoads: counter('epaxos_follower_loads_total', 'Checkpoints that this follower has loaded.'),
  followerStreams: counter('epaxos_follower_streams_total', 'Times that this follower has chosen a source.'),
  followerForwarded: counter('epaxos_follower_forwarded_total', 'Requests that this follower has sent on to a member.'),

  connections: gauge('epaxos_client_connections', 'Open connections to the client port.'),
  clientWebSockets: gauge(
    'epaxos_client_websockets',
    'Open WebSocket connections of the client library; a subset of the client connections.',
  ),
  clientsDropped: counter(
    'epaxos_client_websockets_dropped_total',
    'Client WebSocket connections closed for a protocol violation or for not reading responses.',
  ),
} satisfies Record<string, MetricDefinition>

type Details = Omit<MetricDefinition, 'name' | 'kind' | 'help'>

function counter(name: MetricDefinition['name'], help: string, details: Details = {}): MetricDefinition {
  return { name, kind: 'counter', help, ...details }
}

function gauge(name: MetricDefinition['name'], help: string, details: Details = {}): MetricDefinition {
  return { name, kind: 'gauge', help, ...details }
}
