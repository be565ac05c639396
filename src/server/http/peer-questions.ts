import { randomInt } from 'node:crypto'
import { MAX_NOTICE_BYTES } from '../../consensus/node/requests.ts'
import type { Account } from '../../consensus/trace/events.ts'
import type { StoreRequests } from '../../store/requests.ts'
import type { Lives } from '../../tools/dashboard/life.ts'
import { fieldsOf, keyPart, malformed } from './request.ts'

/** A member that does not answer in this time is left out. */
const ANSWER_MS = 700

/** Open questions at one time: clients cannot make all members work without end. */
const MOST_OPEN = 32

/** Every notice of this port begins with it, as an object in JSON does. */
const BRACE = 0x7b

interface Open {
  readonly answers: Map<number, unknown>
  /** The ids of those that have not answered. */
  readonly missing: Set<number>
  readonly done: () => void
}

type Notice =
  | { readonly ask: number; readonly question: unknown }
  | { readonly answer: number; readonly to: number; readonly value: unknown }

export interface Answers {
  /** By the id of the member, what it says; what came over the link of a member is from that member. */
  readonly answers: ReadonlyMap<number, unknown>
  readonly silent: readonly number[]
}

/**
 * The client ports of the members ask each other over the links of the replicas (`Requests.tell`). So a page that one
 * replica serves shows what the others know, and needs neither their addresses nor a way to them.
 */
export class PeerQuestions {
  readonly #replica: StoreRequests
  readonly #answer: (question: unknown) => unknown
  readonly #open = new Map<number, Open>()
  /** Another port of the same replica counts from elsewhere: it hears the same answers. */
  #asked = randomInt(2 ** 40)
  #end: () => void = () => {}

  /** @param answer what this replica says; for any question; if it throws, that is null */
  constructor(replica: StoreRequests, answer: (question: unknown) => unknown) {
    this.#replica = replica
    this.#answer = answer
  }

  start(): void {
    this.#end = this.#replica.onBroadcast((from, bytes) => {
      if (bytes[0] === BRACE) this.#heard(from, bytes)
    })
  }

  close(): void {
    this.#end()
    for (const { done } of [...this.#open.values()]) done()
  }

  /** False while too many questions are open. */
  get mayAsk(): boolean {
    return this.#open.size < MOST_OPEN
  }

  /** Asks all other members that are up. Resolves when they have answered, or their time is over. */
  async ask(question: unknown): Promise<Answers> {
    const others = this.#replica.members().members.filter(({ id }) => id !== this.#replica.id)
    const number = ++this.#asked
    const answers = new Map<number, unknown>()
    const missing = new Set(others.filter(({ up }) => up).map(({ id }) => id))
    if (missing.size > 0) {
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, ANSWER_MS)
        const done = () => {
          clearTimeout(timer)
          resolve()
        }
        this.#open.set(number, { answers, missing, done })
        this.#tell({ ask: number, question })
      })
      this.#open.delete(number)
    }
    return { answers, silent: others.map(({ id }) => id).filter((id) => !answers.has(id)) }
  }

  #tell(notice: Notice): void {
    const bytes = new TextEncoder().encode(JSON.stringify(notice))
    if (bytes.length <= MAX_NOTICE_BYTES) this.#replica.broadcast(bytes)
  }

  /** A peer's frame is being received: an exception would end the replica. */
  #answerTo(question: unknown): unknown {
    try {
      return this.#answer(question)
    } catch {
      return null
    }
  }

  #heard(from: number, bytes: Uint8Array): void {
    const notice = noticeOf(bytes)
    if (notice === null) return
    if ('ask' in notice) return this.#tell({ answer: notice.ask, to: from, value: this.#answerTo(notice.question) })
    const open = notice.to === this.#replica.id ? this.#open.get(notice.answer) : undefined
    if (open === undefined || !open.missing.delete(from)) return
    open.answers.set(from, notice.value)
    if (open.missing.size === 0) open.done()
  }
}

/** Null for anything else: another version may say what this one does not know. */
function noticeOf(bytes: Uint8Array): Notice | null {
  try {
    const notice = JSON.parse(new TextDecoder().decode(bytes)) as Record<string, unknown>
    if (typeof notice.ask === 'number') return { ask: notice.ask, question: notice.question }
    const { answer, to, value } = notice
    return typeof answer === 'number' && typeof to === 'number' ? { answer, to, value } : null
  } catch {
    return null
  }
}

/** Of one key, the last so many instances are told. */
const MOST_OF_KEY = 3

/** What `GET /instances…` asks for. */
export type AskedInstances = { readonly row: number; readonly slot: number } | { readonly key: Uint8Array }

interface LifeQuestion {
  readonly what: 'life'
  readonly epoch: number
  readonly row: number
  readonly slot: number
}

/**
 * @param name what follows `/instances/`; empty for a key in the query
 * @throws EpaxosError with code `malformed` or `too_large`
 */
export function instancesOf(name: string, query: string): AskedInstances {
  if (name === '') {
    const { key = '' } = fieldsOf(query, ['key'])
    if (key === '') throw malformed('missing instance or key: use /instances/ROW.SLOT or /instances?key=KEY')
    return { key: keyPart('key', key) }
  }
  const [row, slot] = (/^(\d{1,2})\.(\d{1,16})$/.exec(name)?.slice(1) ?? []).map(Number)
  if (row === undefined || !Number.isSafeInteger(slot) || slot === 0 || query !== '') {
    throw malformed('invalid instance: must be ROW.SLOT, such as 0.17; slots start at 1')
  }
  return { row, slot: slot as number }
}

/**
 * What all members know about the instances. While they are asked, the members may change, and then rows and slots mean
 * others: so this replica says first what it knows, and those that are in another epoch count as silent.
 */
export async function livesOf(replica: StoreRequests, peers: PeerQuestions, asked: AskedInstances): Promise<Lives> {
  const { epoch, members } = replica.members()
  const wanted = 'key' in asked ? replica.instances.touching(asked.key, MOST_OF_KEY) : [asked]
  const reach = 'key' in asked ? replica.instances.reach : null
  const silent = new Set<number>()
  const instances = await Promise.all(
    wanted.map(async ({ row, slot }) => {
      const accounts = [replica.instances.account(row, slot)]
      const { answers, silent: missing } = await peers.ask({ what: 'life', epoch, row, slot } satisfies LifeQuestion)
      for (const id of missing) silent.add(id)
      for (const [id, account] of answers as ReadonlyMap<number, Account | null>) {
        if (account === null) silent.add(id)
        else accounts.push(account)
      }
      const known = accounts.filter((account) => account !== null).sort((a, b) => a.replica - b.replica)
      return { instance: `${row}.${slot}`, accounts: known }
    }),
  )
  return { epoch, members: members.map(({ id }) => id), instances, silent: [...silent], reach }
}

/** Null for what is no such question, and for one about another epoch: its rows and slots are others. */
export function accountFor(replica: StoreRequests, question: unknown): Account | null {
  const { what, epoch, row, slot } = question as LifeQuestion
  if (what !== 'life' || epoch !== replica.members().epoch) return null
  const isOne = Number.isSafeInteger(row) && Number.isSafeInteger(slot) && slot > 0
  return isOne && row >= 0 && row < replica.members().members.length ? replica.instances.account(row, slot) : null
}
