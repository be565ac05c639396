import type { Engine } from '../../../src/core/engine/engine.ts'
import { Instance } from '../../../src/core/protocol/instance.ts'
import { CommandKind } from '../../../src/core/protocol/messages.ts'
import { nameOf } from '../../support/formats/batches.ts'

/**
 * Fields that only depend on time, retries, the layout of the journal and the choice of who gets a batch. Time stands
 * still here; tries and holders are set where they matter. Every other field counts, also one that is added to the core
 * later.
 */
const IGNORED = new Set([
  'row',
  'slot',
  'dueMs',
  'noticedMs',
  'tries',
  'askedMs',
  'sentMs',
  'batchNumber',
  'batchIndex',
  'comNumber',
  'holders',
  // What rests on a commit that is being written: the Commit to everybody, and its execution.
  'waiting',
])

/** Fields without meaning once the instance is committed: from then on the response to every request is its Commit. */
const OVER = new Set(['ballot', 'voteBallot', 'initDeps', 'seenBallot', 'waitings', 'mayHaveCommitted'])

const PRISTINE = fieldsText(new Instance(0, 1), 0)

/** What is known of the instances, as one text; unknown instances are left out. */
export function stateText(instances: readonly Instance[], durable: number, engine: Engine): string {
  let text = ''
  for (const instance of instances) {
    const fields = fieldsText(instance, durable, instance.committed)
    if (fields !== PRISTINE) text += `\n${instance}${fields}${instance.kept ? keptText(instance, engine) : ''}`
  }
  return text
}

/**
 * What is known of the payload of an executed instance: whether that of a no-op is in the conflict index, and whether
 * the journal has the batch, which it lacks after an install.
 */
function keptText({ row, slot, command, batchNumber }: Instance, engine: Engine): string {
  if (command === CommandKind.noop) return engine.footprint(row, slot) === null ? ' unseen' : ''
  return batchNumber === 0 ? ' unwritten' : ''
}

function fieldsText(fields: object, durable: number, over = false): string {
  let text = ''
  for (const [key, value] of Object.entries(fields)) {
    if (IGNORED.has(key) || (over && OVER.has(key))) continue
    // Whether the messages of the instance wait for the disk.
    if (key === 'gate') text += value > durable ? ' gated' : ''
    else if (key === 'deadlineMs') text += value > 0 ? ' hopes' : ''
    else if (key === 'batch') text += value === null ? '' : ` batch=${nameOf(value.commands)}`
    else text += ` ${key}=${valueText(value, durable)}`
  }
  return text
}

function valueText(value: unknown, durable: number): string {
  if (value === null || typeof value !== 'object') return String(value)
  if (value instanceof Map) return `{${[...value].map(([key, of]) => `${key}:${valueText(of, durable)}`).sort()}}`
  if (Array.isArray(value)) return `[${Array.from(value, (one) => valueText(one, durable))}]`
  return `(${fieldsText(value, durable)})`
}
