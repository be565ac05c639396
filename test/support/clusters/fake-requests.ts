import { COMMAND_LIMITS } from '../../../src/consensus/execution/allowance.ts'
import { Status as ResultStatus, ResultWriter } from '../../../src/consensus/execution/results.ts'
import { METRICS } from '../../../src/consensus/metrics/definitions.ts'
import { DurationHistogram } from '../../../src/consensus/metrics/durations.ts'
import { type Metrics, statusOf } from '../../../src/consensus/metrics/metrics.ts'
import { Drain } from '../../../src/consensus/node/base/drain.ts'
import { Listeners } from '../../../src/consensus/node/base/listeners.ts'
import { SILENT } from '../../../src/consensus/node/base/logger.ts'
import { MaxAllowances } from '../../../src/consensus/node/base/max-allowances.ts'
import type { NotReady } from '../../../src/consensus/node/base/not-ready.ts'
import {
  type Backup,
  type ChangeRequest,
  type Instances,
  type Members,
  notReadyRefusal,
  type QuickStatus,
  type ReadMode,
  type Requests,
  type Respond,
  type Status,
} from '../../../src/consensus/node/base/requests.ts'
import { Security } from '../../../src/consensus/node/base/security.ts'
import { readU32 } from '../../../src/core/base/bytes.ts'
import { OWN_CLUSTER_VERSION } from '../../../src/core/protocol/cluster-version.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'
import { testBudget } from './test-budget.ts'

const PUT_DONE = Uint8Array.of(0)

export type FakeMember = Members['members'][number]

/** A member that is up. */
export function fakeMember(id: number, client = ''): FakeMember {
  return { id, address: `127.0.0.1:${7100 + id}`, client, up: true }
}

/** A fake replica for front ends that need no cluster: it reports what a test sets, and executes every command. */
export class FakeRequests implements Requests {
  readonly acceptsWrites = true
  readonly progress = { token: '', ageMs: null, executing: null, hasExecuted: () => true, isExecutedByAll: () => true }
  readonly notices = { last: null, has: () => true, hasLast: () => false }
  readonly events = new Listeners()
  readonly drain = new Drain()
  readonly maxAllowances = new MaxAllowances(COMMAND_LIMITS)
  id: number | null
  clusterId: string | null = 'c1'
  clientUrl = ''
  clientUrls: readonly string[] = []
  notReady: NotReady | null = null
  readonly isChanging = false
  readonly security = new Security(null, SILENT)
  readonly requestTimeoutMs = 2000
  readonly budget = testBudget({ requestTimeoutMs: this.requestTimeoutMs })
  readonly machine = new KeyValueMachine()
  version = '1.2.0'
  format = 10
  epoch = 0
  nextId = 3
  present: readonly FakeMember[] = [0, 1, 2].map((id) => fakeMember(id))
  leaving = false
  /** The size of the state, with a memory limit of 1,000 bytes; null if it is not reported. */
  liveBytes: number | null = 0
  /** The changes that were requested. */
  readonly changes: { readonly change: ChangeRequest; readonly force: boolean }[] = []
  /** The number of command groups executed. */
  done = 0
  /** The number of command groups refused. */
  refused = 0
  /** If true, groups are queued in {@link waiting} instead of being executed. */
  waits = false
  readonly waiting: (() => void)[] = []
  /** Handles a membership change. */
  onChange: () => Promise<void> = async () => {}

  constructor(id: number | null) {
    this.id = id
  }

  members(): Members {
    const { epoch, nextId, present: members, leaving } = this
    return { epoch, nextId, members, leaving, readOnly: false, clusterVersion: OWN_CLUSTER_VERSION }
  }

  /** The members that are up; this replica is included only if it is ready. */
  get forWrites(): readonly number[] {
    return this.present.filter(({ id, up }) => (id === this.id ? this.notReady === null : up)).map(({ id }) => id)
  }

  async change(change: ChangeRequest, force: boolean): Promise<Members> {
    this.changes.push({ change, force })
    await this.onChange()
    return this.members()
  }

  /** Enters an epoch with these members; those with a URL advertise it. */
  enter(epoch: number, members: readonly FakeMember[], leaving = false): void {
    this.epoch = epoch
    this.present = members
    this.clientUrls = members.map(({ client }) => client)
    this.leaving = leaving
    if (leaving) this.notReady = { kind: 'removed', text: 'this replica was removed from the cluster' }
    this.turn()
  }

  /** Ends a turn. */
  turn(): void {
    this.events.turn.emit()
  }

  readonly isWideArea = false

  awaitChange(): void {}

  openStream(): null {
    return null
  }

  serveFollower(): void {
    throw new Error('a fake replica has no followers')
  }

  submit(group: Uint8Array, respond: Respond): void {
    if (this.notReady !== null) {
      this.refused++
      return respond(notReadyRefusal(this.notReady))
    }
    const commands = readU32(group, 8)
    const execute = () => {
      this.done++
      const results = new ResultWriter()
      results.beginGroup()
      for (let i = 0; i < commands; i++) results.add(ResultStatus.applied, PUT_DONE)
      results.endGroup()
      respond({ outcome: 'done', results: results.take() })
      this.turn()
    }
    if (this.waits) this.waiting.push(execute)
    else setImmediate(execute)
  }

  read(group: Uint8Array, _: ReadMode, respond: Respond): void {
    this.submit(group, respond)
  }

  async backup(): Promise<Backup> {
    throw new Error('there are no backups of a fake')
  }

  status(): Status {
    return { ...this.quickStatus(), stateHash: '00' }
  }

  quickStatus(): QuickStatus {
    return {
      id: this.id,
      cluster: 'local',
      clusterId: this.clusterId,
      version: this.version,
      format: this.format,
      clusterVersion: OWN_CLUSTER_VERSION,
      ready: this.notReady === null,
      reason: this.notReady?.text ?? '',
      replicas: this.present.map(({ id, client, up }) => ({ id, client, up })),
      ...statusOf(this.metrics(), { id: 0, disk: false }),
      roundTripMs: {},
      durability: 'fsync',
      engine: 'wasm',
      server: 'node',
      journal: 'file',
      ...this.security.status,
      followers: [],
      following: null,
    }
  }

  readonly instances: Instances = {
    skipped: 0,
    observe: () => () => {},
    account: () => null,
    touching: () => [],
    reach: { lastMs: 0, isTruncated: false },
  }

  metrics(): Metrics {
    const numbers = Object.entries(METRICS).map(([name, { kind, by }]) => {
      return [
        name,
        kind === 'histogram' ? new DurationHistogram() : by === undefined ? 0 : by === 'row' ? [0, 0, 0] : {},
      ]
    })
    const { epoch, liveBytes } = this
    return { ...(Object.fromEntries(numbers) as Metrics), epoch, liveBytes, memoryLimitBytes: 1000 }
  }

  setMemoryLimit(): void {}

  broadcast(): boolean {
    return true
  }

  onBroadcast(): () => void {
    return () => {}
  }
}
