import {
  type Batch,
  CommandKind,
  type Conflict,
  type Message,
  MessageType,
  Mode,
  Phase,
} from '../../../../src/core/protocol/messages.ts'
import { type Cluster, type ClusterEvent, outcomeOf } from '../../../support/clusters/cluster.ts'
import { nameOf } from '../../../support/formats/batches.ts'
import { nameIn } from '../cells/outcome.ts'
import type { Story } from '../story.ts'

/**
 * The messages and decisions of stories, as text. Each step starts a line, and its effects are indented below it:
 *
 *     0 receives PreAcceptOk(0.1 deps=[0,0,0]) from 1
 *       0 sends Commit(0.1 ballot=0 command=batch deps=[0,0,0]) to 1
 *       0 commits 0.1 as [0,0,0]
 *
 * A message shows its instance, and each field that is not null and does not have its usual value. A batch is named
 * after its instance. Heartbeats and timers appear only if they have an effect. A replica sends nothing to itself,
 * so its own response in a quorum has no line.
 *
 * `0.1` is slot 1 of replica 0, and `[1,0,0]` covers row 0 up to that slot: an instance depends on the covered
 * instances that interfere with it. Long runs and loops record a labelled sample. Peers notice a crash at once, and a
 * restarted replica executes its journal again, on an empty state.
 */
export class Transcript {
  readonly #lines: string[]
  #cluster: Cluster | null = null
  /** A step that is written only if an effect follows. */
  #quietStep: string | null = null

  constructor(title: string) {
    this.#lines = [`# ${title}`]
  }

  get text(): string {
    return `${this.#lines.join('\n')}\n`
  }

  /** Records the story from now on, in a new section, and returns it. */
  record(story: Story, caption?: string): Story {
    this.#cluster = story.cluster
    this.#cluster.trace = (event) => this.#add(event)
    this.#lines.push('', `## n = ${story.cluster.replicas.length}${caption === undefined ? '' : `: ${caption}`}`, '')
    return story
  }

  /** Ends the section, although its story continues. */
  stop(): void {
    if (this.#cluster === null) return
    this.#step('-- the run continues without a transcript')
    this.#cluster.trace = null
    this.#cluster = null
  }

  #add(event: ClusterEvent): void {
    if ('message' in event) return this.#addMessage(event)
    switch (event.kind) {
      case 'script':
        return this.#step(event.text)
      case 'tick':
        this.#quietStep = `${event.id} runs its timers at ${event.nowMs} ms`
        return
      case 'commit':
        return this.#effect(`${event.id} commits ${event.instance} as ${outcomeOf(event.instance)}`)
      case 'execute':
        return this.#effect(`${event.id} executes ${event.name}`)
    }
  }

  #addMessage({ kind, from, to, message }: Extract<ClusterEvent, { message: Message }>): void {
    if (message.type === MessageType.heartbeat) {
      if (kind === 'receive') this.#quietStep = `${to} receives Heartbeat from ${from}`
      return
    }
    const text = messageText(message)
    if (kind === 'receive') return this.#step(`${to} receives ${text} from ${from}`)
    const start = kind === 'send' ? `${from} sends ${text} to ` : `lost: ${text} from ${from} to `
    // Equal messages to several replicas share a line.
    const isRepeated = this.#quietStep === null && this.#lines.at(-1)?.trimStart().startsWith(start)
    if (isRepeated) this.#lines.push(`${this.#lines.pop()}, ${to}`)
    else if (kind === 'send') this.#effect(start + to)
    else this.#step(start + to)
  }

  #step(line: string): void {
    this.#quietStep = null
    this.#lines.push(line)
  }

  #effect(line: string): void {
    if (this.#quietStep !== null) this.#step(this.#quietStep)
    this.#lines.push(`  ${line}`)
  }
}

const USUAL: Readonly<Record<string, unknown>> = { epoch: 0, mode: Mode.all, ok: true, maybeCommitted: false }

function messageText(message: Message): string {
  const name = nameIn(MessageType, message.type)
  const fields = Object.entries(message)
    .filter(([field, value]) => !['type', 'row', 'slot'].includes(field) && value !== null && value !== USUAL[field])
    .map(([field, value]) => `${field}=${valueText(field, value)}`)
  if ('row' in message) fields.unshift(`${message.row}.${message.slot}`)
  return `${name[0]?.toUpperCase()}${name.slice(1)}(${fields.join(' ')})`
}

function valueText(field: string, value: unknown): string {
  switch (field) {
    case 'batch':
      return nameOf((value as Batch).commands)
    case 'command':
      return nameIn(CommandKind, value as number)
    case 'phase':
      return nameIn(Phase, value as number)
    case 'conflicts':
      return `[${(value as Conflict[]).map(({ row, slot, phase }) => `${row}.${slot} ${nameIn(Phase, phase)}`)}]`
    default:
      return JSON.stringify(value instanceof Uint32Array ? [...value] : value).replaceAll('"', '')
  }
}
