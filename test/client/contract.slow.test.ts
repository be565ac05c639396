/** The table "What stays open" of docs/client.md: every kind against every event, whenever the event comes. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Client, connect, type EpaxosError, type Feed, type Lease } from '../../src/client/index.ts'
import { KeyValueStore, type Tx } from '../../src/index.ts'
import { type TestCluster, testCluster } from '../../src/testing/index.ts'
import { Gate, type GateState } from './gate.ts'

const test = suite('everything that stays open')

const requestTimeoutMs = 1000
const ttlMs = 2000

/** Longer than a TTL, and than several request timeouts. */
const LONG_MS = 4000

/** When each kind starts, in ms after the event begins: before it, around each step of the start, and after it. */
const STARTS_MS = [-300, -20, -12, -7, -3, 0, 50]

const machine = () =>
  new KeyValueStore({
    commands: { append: { keys: (key: string) => [key], update: (tx: Tx, key: string) => tx.append(key, 1) } },
  })
type Db = Client<ReturnType<typeof machine>>

/** One open thing, with a client of its own, so that nothing else wakes its connections. */
class Subject {
  readonly name: string
  readonly db: Db
  /** A client that no event affects for good. */
  readonly other: Db
  readonly stop = new AbortController()
  /** `open`, `done`, the code with which it has ended, or for a lost lock `lost: CAUSE`. */
  state = 'open'
  /** Whether a lock or key was acquired. */
  isAcquired = false
  /** The codes that an ephemeral key has reported. */
  readonly reported: string[] = []
  /** Changes the store so that {@link works} becomes true. */
  poke: () => Promise<unknown> = async () => {}
  works: () => unknown = () => false
  /** The application's own way to end it; null while it has none but the signal. */
  release: (() => unknown) | null = null

  constructor(name: string, db: Db, other: Db) {
    this.name = name
    this.db = db
    this.other = other
  }

  get view(): Db {
    return this.db.withSignal(this.stop.signal)
  }

  async consume<Item>(items: AsyncIterable<Item>, isPoke: (item: Item) => boolean): Promise<void> {
    const iterator = items[Symbol.asyncIterator]()
    this.release = () => iterator.return?.()
    for await (const item of { [Symbol.asyncIterator]: () => iterator }) if (isPoke(item)) this.works = () => true
    this.state = 'done'
  }

  hold(held: Pick<Lease, 'signal' | 'release'>): void {
    this.isAcquired = true
    this.release = () => held.release()
    assert.not(held.signal.aborted)
    held.signal.addEventListener('abort', () => {
      const { code, cause } = held.signal.reason as EpaxosError
      this.state = cause === undefined ? code : `${code}: ${(cause as EpaxosError).code}`
    })
  }
}

type Role = 'stream' | 'wait' | 'lock' | 'key'

interface Kind {
  readonly role: Role
  prepare?(subject: Subject): Promise<unknown>
  run(subject: Subject): Promise<void>
}

function leaseKinds(method: 'lock' | 'elect', prefix: string): Record<string, Kind> {
  const take = async (subject: Subject) => {
    const lease = await subject.view[method](subject.name, { ttlMs })
    subject.hold(lease)
    subject.works = async () => (await subject.other.transaction({ if: lease.fence })).succeeded
  }
  const prepare = (subject: Subject) => {
    const holder = `${prefix}/${subject.name}/holder`
    subject.poke = () => subject.other.delete(holder)
    return subject.other.put(holder, 'another client')
  }
  return { waiting: { role: 'wait', prepare, run: take }, held: { role: 'lock', run: take } }
}

/** The methods whose result can be iterated or disposed of. */
type Opening<Api> = {
  [Name in keyof Api]: Api[Name] extends (...args: never) => infer Result
    ? Awaited<Result> extends AsyncIterable<unknown> | AsyncDisposable
      ? Name
      : never
    : never
}[keyof Api]

/** A new method of that sort fails the type check until it has its row. Listings end by themselves. */
type Method = Exclude<Opening<Client> | Opening<Feed>, NoKind | 'keyPages' | 'entryPages' | 'timers'>
type NoKind = 'withSignal' | 'watchLazily'

const KINDS: Record<Method, Record<string, Kind>> = {
  watch: {
    present: {
      role: 'stream',
      run(subject) {
        subject.poke = () => subject.other.put(subject.name, '')
        return subject.consume(subject.view.watch(subject.name, { present: true }), ({ type }) => type === 'put')
      },
    },
  },
  mirror: {
    updates: {
      role: 'stream',
      run(subject) {
        const mirror = subject.view.mirror(subject.name)
        const consuming = subject.consume(mirror.updates(), () => mirror.has(subject.name))
        subject.poke = () => subject.other.put(subject.name, '')
        subject.release = () => mirror.close()
        return consuming
      },
    },
  },
  leaders: {
    all: {
      role: 'stream',
      run(subject) {
        subject.poke = () => subject.other.elect(subject.name)
        return subject.consume(subject.view.leaders(subject.name), (leader) => leader !== null)
      },
    },
  },
  follow: {
    all: {
      role: 'stream',
      run(subject) {
        subject.poke = () => subject.other.call('append', subject.name)
        return subject.consume(subject.view.feed(subject.name).follow(), () => true)
      },
    },
  },
  lock: leaseKinds('lock', 'locks'),
  elect: leaseKinds('elect', 'leaders'),
  ephemeral: {
    held: {
      role: 'key',
      async run(subject) {
        const onError = ({ code }: EpaxosError) => subject.reported.push(code)
        subject.hold(await subject.view.ephemeral(subject.name, 'up', { ttlMs, onError }))
        subject.works = async () => (await subject.other.get(subject.name)) === 'up'
      },
    },
  },
}

interface World {
  readonly cluster: TestCluster<ReturnType<typeof machine>>
  readonly gate: Gate
  readonly subjects: readonly Subject[]
}

interface Event {
  readonly only?: 'remote' | 'in-process'
  /** Prepares the event, before anything starts. */
  before?(world: World): unknown
  begin(world: World): unknown
  /** How long after the last start the states are checked. */
  readonly lastsMs: number
  /** Removes the cause. Whatever is still open must then work. */
  end?(world: World): unknown
  /** The permitted states. */
  expected(role: Role, subject: Subject): readonly string[]
  /** What an ephemeral key reports. */
  readonly reports?: string
}

const goesOn = () => ['open']

/** Only a held lock can be lost, and one that was held throughout must be. */
const outlasts: Event['expected'] = (role, { isAcquired }) =>
  role === 'lock' && isAcquired ? ['lost', 'lost: timeout', 'lost: not_ready', 'lost: busy'] : ['open']

function gated(state: GateState, lastsMs: number, expected: Event['expected']): Event {
  return {
    only: 'remote',
    begin: ({ gate }) => gate.set(state),
    lastsMs,
    end: ({ gate }) => gate.set('open'),
    expected,
  }
}

function rejection(code: GateState): Event {
  const expected: Event['expected'] = (role, { isAcquired }) =>
    isAcquired ? [role === 'key' ? 'open' : `lost: ${code}`] : [code]
  return { ...gated(code, LONG_MS, expected), reports: code }
}

const noQuorum = ({ cluster }: World) => cluster.partition([0], [1])
const heal = ({ cluster }: World) => cluster.heal()

const closed: Event['expected'] = (role, { isAcquired }) => [
  role === 'stream' ? 'done' : isAcquired ? 'lost' : 'closed',
]

/** These take effect at once, whether or not the cluster responds. */
const ENDINGS: Record<string, Event> = {
  'the client closes': {
    begin: ({ subjects }) => subjects.map(({ db }) => db.close()),
    lastsMs: 0,
    expected: closed,
  },
  'the replica closes': {
    only: 'in-process',
    begin: ({ cluster }) => cluster.replica(0).close(),
    lastsMs: 0,
    expected: closed,
  },
  'the signal aborts': {
    begin: ({ subjects }) => subjects.map(({ stop }) => stop.abort()),
    lastsMs: 0,
    expected: (role, { isAcquired }) => [role === 'stream' ? 'done' : isAcquired ? 'open' : 'aborted'],
  },
  'it is released': {
    begin: ({ subjects }) => subjects.map((subject) => subject.release?.()),
    lastsMs: 0,
    expected: (role) => (role === 'stream' ? ['done'] : ['released']),
  },
}

const EVENTS: Record<string, Event> = {
  'the quorum is lost': { begin: noQuorum, lastsMs: LONG_MS, end: heal, expected: outlasts },
  'no replica is reachable': gated('unreachable', LONG_MS, outlasts),
  'the replicas are overloaded': gated('busy', LONG_MS, outlasts),
  'its replica crashes': { only: 'remote', begin: ({ cluster }) => cluster.crash(0), lastsMs: ttlMs, expected: goesOn },
  'its replica is removed': {
    only: 'remote',
    begin: ({ cluster }) => cluster.replica(1).change({ kind: 'remove', id: 0 }),
    lastsMs: ttlMs,
    expected: goesOn,
  },
  'another member is removed': {
    only: 'in-process',
    begin: ({ cluster }) => cluster.replica(1).change({ kind: 'remove', id: 2 }),
    lastsMs: ttlMs,
    expected: goesOn,
  },
  'the credentials are rejected for less than a request timeout': gated('unauthorized', requestTimeoutMs / 2, goesOn),
  'the credentials are rejected': rejection('unauthorized'),
  'the role is lost': rejection('forbidden'),
  'the URLs lead to another cluster': rejection('foreign_cluster'),
  ...ENDINGS,
}
for (const [name, ending] of Object.entries(ENDINGS))
  EVENTS[`${name} in an outage`] = {
    ...ending,
    before: ({ cluster }) => cluster.sleep(200).then(() => cluster.partition([0], [1])),
  }

async function check(isRemote: boolean, event: Event): Promise<void> {
  await using cluster = await testCluster({ machine, requestTimeoutMs })
  const gate = new Gate(cluster)
  const other = await connect(cluster.replica(1))
  const rows = Object.entries(KINDS).flatMap(([method, kinds]) =>
    Object.entries(kinds).flatMap(([name, kind]) =>
      STARTS_MS.map(async (atMs) => {
        const db: Db = await (isRemote
          ? gate.connect({ requestTimeoutMs })
          : connect(cluster.replica(0), { requestTimeoutMs }))
        const subject = new Subject(`${method} ${name} at ${atMs} ms`, db, other)
        await kind.prepare?.(subject)
        return { kind, atMs, subject }
      }),
    ),
  )
  const all = await Promise.all(rows)
  const world = { cluster, gate, subjects: all.map(({ subject }) => subject) }
  const leadMs = -Math.min(...STARTS_MS)
  const prepared = event.before?.(world)
  const started = all.map(async ({ kind, atMs, subject }) => {
    await cluster.sleep(leadMs + atMs)
    kind.run(subject).catch((error: EpaxosError) => {
      subject.state = error.code ?? error
    })
  })
  await Promise.all([prepared, cluster.sleep(leadMs)])
  // Only what the application has got can be released.
  const isRelease = event.begin === ENDINGS['it is released']?.begin
  const checked = all.filter(({ subject }) => !isRelease || subject.release !== null)
  const begun = event.begin(world)
  const faults: string[] = []
  const judge = (rows: typeof all) => {
    for (const { kind, subject } of rows) {
      const { name, state, reported, isAcquired } = subject
      if (!event.expected(kind.role, subject).includes(state)) faults.push(`${name} is ${state}`)
      const reports = kind.role === 'key' && isAcquired ? (event.reports ?? '') : ''
      if (`${reported}` !== reports) faults.push(`${name} reports [${reported}]`)
    }
  }
  if (event.lastsMs === 0) {
    await cluster.sleep(0.1)
    judge(checked.filter(({ atMs }) => atMs <= 0))
  }
  await Promise.all(started)
  await cluster.sleep(event.lastsMs + 0.1)
  judge(checked)
  await begun
  if (event.before === undefined && event.expected !== closed) {
    await event.end?.(world)
    const open = all.map(({ subject }) => subject).filter(({ state }) => state === 'open')
    await Promise.all(open.map(({ poke }) => poke()))
    // An idle client pauses for up to 5 s between two attempts to connect.
    await cluster.sleep(event.reports === undefined ? 2 * ttlMs : 6000)
    const works = await Promise.all(open.map(({ works }) => works()))
    for (const [at, { name, state }] of open.entries())
      if (!works[at] || state !== 'open') faults.push(`${name} fails afterwards: ${state}`)
  }
  await Promise.all([other, ...world.subjects.map(({ db }) => db)].map((db) => db.close()))
  assert.equal(faults, [])
}

for (const [name, event] of Object.entries(EVENTS)) {
  for (const client of ['remote', 'in-process']) {
    if ((event.only ?? client) === client) test(`${client}: ${name}`, () => check(client === 'remote', event))
  }
}

test.run()
