/** How one of the numbers is shown. */
export interface Row {
  /** Its name for Prometheus; several numbers share one if their `labels` differ. */
  readonly name: `epaxos_${string}`
  readonly kind: 'counter' | 'gauge' | 'histogram'
  readonly help: string
  readonly labels?: Readonly<Record<string, string>>
  /** If there is one number for each of something: the label that says which. */
  readonly by?: string
}

const COMMITS = 'Instances that this replica committed, by how: in one round trip, in two, or by recovering them.'

const ANSWERS = 'Answered groups of commands: done, refused (certainly not done) or unknown (may be done), and why.'

const READ_WAITS = 'Keys read without the log that waited for an execution, or first for an unknown payload.'

/**
 * The numbers of a replica, as `GET /metrics` shows them. Those in `Ms` are shown in seconds. The names in it are
 * promises. A new number needs a line here, and its source in `src/consensus/node/member/numbers.ts`.
 */
export const TABLE = {
  ready: gauge('epaxos_ready', 'Whether the replica answers clients.'),
  epoch: gauge('epaxos_epoch', 'The epoch: each change of the members makes the next one.'),
  format: gauge('epaxos_format', 'The format of the cluster: that of the program may be newer.'),
  machineVersion: gauge('epaxos_machine_version', 'The version of the state machine to which the cluster has risen.'),
  renewals: counter('epaxos_renewals_total', 'Epochs with the same members: too much was kept for one that was away.'),
  up: gauge('epaxos_peer_up', 'Whether the peer is up as far as this replica knows.', { by: 'peer' }),
  roundTripMs: gauge('epaxos_peer_round_trip_seconds', 'The round trip to the peer; 0: unknown.', { by: 'peer' }),

  fast: counter('epaxos_commits_total', COMMITS, { labels: { path: 'fast' } }),
  slow: counter('epaxos_commits_total', COMMITS, { labels: { path: 'slow' } }),
  recovered: counter('epaxos_commits_total', COMMITS, { labels: { path: 'recovered' } }),
  noop: counter('epaxos_noops_total', 'Instances committed as no-ops, by whomever.'),
  recoveries: counter('epaxos_recoveries_total', 'Recoveries begun here.'),
  falseSuspicions: counter('epaxos_false_suspicions_total', 'Peers that were suspected and then heard again.'),
  deferred: counter('epaxos_deferred_total', 'Requests of peers beyond their allowance: the peer asks again.'),
  dropped: counter('epaxos_dropped_total', 'Messages and links that were dropped: unreadable, or not allowed.', {
    by: 'reason',
  }),
  committed: gauge('epaxos_committed_slot', 'Every slot of the row up to here is committed, or has executed, here.', {
    by: 'row',
  }),
  executed: gauge('epaxos_executed_slot', 'Every slot of the row up to here has executed here.', { by: 'row' }),
  timeKnown: gauge('epaxos_time_known', 'Whether this replica knows the time on which the members agree.'),
  timeOffMs: gauge('epaxos_clock_offset_seconds', 'How far the clock of this machine is ahead of that time.'),
  oldestUncommittedMs: gauge('epaxos_oldest_uncommitted_seconds', 'The age of the oldest uncommitted instance.'),

  instances: counter('epaxos_executed_instances_total', 'Executed instances.'),
  instancesHeld: gauge('epaxos_held_instances', 'Instances that some member may not have executed.'),
  heldBytes: gauge('epaxos_held_bytes', 'About what these instances take, in memory and in the journal.'),
  instancesForgotten: counter('epaxos_forgotten_instances_total', 'Instances forgotten: all members executed them.'),
  commands: counter('epaxos_executed_commands_total', 'Executed commands.'),
  cycles: counter('epaxos_executed_cycles_total', 'Executed components of more than one instance.'),
  voidBatches: counter('epaxos_void_batches_total', 'Batches that a faulty peer made, skipped by all.'),
  undeclaredScripts: counter(
    'epaxos_undeclared_scripts_total',
    'Scripts of clients here that touched undeclared keys: they run again, and everything waits.',
  ),
  sessions: gauge('epaxos_sessions', 'Open sessions.'),
  sessionNumbers: gauge('epaxos_session_requests', 'Requests that sessions remember.'),
  sessionBytes: gauge('epaxos_session_result_bytes', 'The cost of the results that sessions keep.'),
  tombstones: gauge('epaxos_session_tombstones', 'Names of closed sessions that are remembered.'),
  ticks: counter('epaxos_session_ticks_total', 'Ticks of the clock of the sessions since the cluster was founded.'),
  sweeps: counter('epaxos_session_sweeps_total', 'Sweeps of the sessions, and ticks, since the cluster was founded.'),

  done: counter('epaxos_answers_total', ANSWERS, { labels: { outcome: 'done' } }),
  refused: counter('epaxos_answers_total', ANSWERS, { labels: { outcome: 'refused' }, by: 'code' }),
  unknown: counter('epaxos_answers_total', ANSWERS, { labels: { outcome: 'unknown' }, by: 'code' }),
  answerMs: {
    ...gauge('epaxos_answer_seconds', 'From the arrival of a group of commands to done.'),
    kind: 'histogram',
  },
  reads: counter('epaxos_quorum_reads_total', 'Groups of reads without the log, by how they ended.', { by: 'outcome' }),
  readKeys: counter('epaxos_quorum_read_keys_total', 'Keys read without the log.'),
  readsWaited: counter('epaxos_quorum_read_waits_total', READ_WAITS, { labels: { for: 'execution' } }),
  readsBlocked: counter('epaxos_quorum_read_waits_total', READ_WAITS, { labels: { for: 'payload' } }),
  running: gauge('epaxos_running_instances', 'Own instances that were proposed and have not executed.'),
  runningWork: gauge('epaxos_admission_running_work', 'The cost of the commands in them, in units of work.'),
  runningLimit: gauge('epaxos_admission_limit_work', 'The limit of that cost; it follows the flight time.'),
  flightMs: gauge('epaxos_admission_flight_seconds', 'From proposal to execution, on average.'),
  waiting: gauge('epaxos_waiting_groups', 'Groups of commands that are neither answered nor given up.'),
  waitingBytes: gauge('epaxos_waiting_bytes', 'Bytes of commands that wait for their proposal.'),

  journalBytes: gauge('epaxos_journal_bytes', 'The size of the journal.'),
  journalFileBytes: gauge('epaxos_journal_file_bytes', 'The size of its file, with the space that is free in it.'),
  journalValues: counter('epaxos_journal_values_total', 'Values written to the journal since it was made.'),
  journalWriteMs: gauge('epaxos_journal_write_seconds', 'Until a value of the journal is durable, on average lately.'),
  checkpoints: counter('epaxos_checkpoints_total', 'Checkpoints that were taken.'),
  checkpointFailures: counter('epaxos_checkpoint_failures_total', 'Checkpoints that could not be written.'),
  checkpointBytes: gauge('epaxos_checkpoint_bytes', 'The size of the last checkpoint.'),
  checkpointsInstalled: counter('epaxos_checkpoints_installed_total', 'Checkpoints of peers that were installed.'),
  checkpointGivenBytes: counter('epaxos_checkpoint_given_bytes_total', 'Bytes of checkpoints given to peers.'),
  checkpointsNotYet: counter('epaxos_checkpoint_not_yet_total', 'Requests that no checkpoint was new enough for.'),
  fetchedBytes: gauge('epaxos_fetched_bytes', 'What has arrived of the checkpoint that is fetched from a peer.'),
  fetchBytes: gauge('epaxos_fetch_bytes', 'The size of the checkpoint that is fetched; 0 if none is.'),
  fetchRemainingMs: gauge('epaxos_fetch_remaining_seconds', 'How long the rest takes at the speed so far; 0: unknown.'),
  replayMs: gauge('epaxos_replay_seconds', 'The duration of the last replay.'),
  freeBytes: gauge('epaxos_disk_free_bytes', 'Free space of the disk, at the last look.'),
  nearlyFull: gauge('epaxos_disk_nearly_full', 'Whether updates are refused because the disk is nearly full.'),
  full: gauge('epaxos_disk_full', 'Whether the replica takes no part because the disk is full.'),
  certificateUntilMs: gauge(
    'epaxos_certificate_expiry_timestamp_seconds',
    'When the certificate or its authority expires, since 1970.',
  ),

  connections: gauge('epaxos_client_connections', 'Open connections to the client port.'),
  clientLinks: gauge('epaxos_client_links', 'WebSockets of the client library among them.'),
  clientsDropped: counter('epaxos_clients_dropped_total', 'WebSockets that broke the rules or took no answers.'),
} satisfies Record<string, Row>

type Details = Omit<Row, 'name' | 'kind' | 'help'>

function counter(name: Row['name'], help: string, details: Details = {}): Row {
  return { name, kind: 'counter', help, ...details }
}

function gauge(name: Row['name'], help: string, details: Details = {}): Row {
  return { name, kind: 'gauge', help, ...details }
}
