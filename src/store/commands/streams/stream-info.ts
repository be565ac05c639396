import { badOptions, type CommandContext, ReplyError } from '../handler/command-context.ts'
import type { Declarations } from '../handler/definition.ts'
import { reads } from '../handler/key-specs.ts'
import { type ConsumerGroup, groupOf, groupsOf, type Pending, UNKNOWN } from './consumer-group.ts'
import { Stream } from './stream.ts'
import { writeEntry } from './stream-entries.ts'
import { idText } from './stream-ids.ts'

const ALL = Number.POSITIVE_INFINITY

/** `XINFO`: describes a stream, its groups and their consumers. */
export const STREAM_INFO: Declarations = {
  'xinfo|stream': {
    spec: [-2, reads(1), 'readonly'],
    help: ['key [FULL [COUNT count]]', 'Describes a stream.'],
    run: describe,
  },
  'xinfo|groups': {
    spec: [2, reads(1), 'readonly'],
    help: ['key', 'Lists the consumer groups of a stream.'],
    run: (context) => {
      const found = context.find(context.keys[0], 'stream')
      if (found === null) throw new ReplyError('ERR no such key')
      const stream = new Stream(found)
      const groups = groupsOf(stream)
      context.out.array(groups.length)
      for (const group of groups) {
        context.out.map(6)
        context.out.text('name')
        context.out.bytes(group.name)
        context.out.text('consumers')
        context.out.integer(group.consumerCount)
        context.out.text('pending')
        context.out.integer(group.pendingCount())
        context.out.text('last-delivered-id')
        context.out.text(idText(group.last))
        writeProgress(context, group)
      }
    },
  },
  'xinfo|consumers': {
    spec: [3, reads(1), 'readonly'],
    help: ['key group', 'Lists the consumers of a group.'],
    run: (context) => {
      const { group } = groupOf(context, 'ERR no such key')
      context.out.array(group.consumerCount)
      for (const { name, seenMs, activeMs } of group.consumers()) {
        context.out.map(4)
        context.out.text('name')
        context.out.bytes(name)
        context.out.text('pending')
        context.out.integer(group.pendingCount(name))
        context.out.text('idle')
        context.out.integer(Math.max(0, context.nowMs - seenMs))
        context.out.text('inactive')
        context.out.integer(activeMs === 0 ? -1 : Math.max(0, context.nowMs - activeMs))
      }
    },
  },
}

/** Writes how many entries a group has read, and how many it has yet to read. */
function writeProgress({ out }: CommandContext, { stream, last, read }: ConsumerGroup): void {
  const isCounted = read !== UNKNOWN && !stream.hasDeletionsFrom(last)
  const passed = isCounted ? read : stream.countUpTo(last)
  out.text('entries-read')
  if (read === UNKNOWN) out.nothing()
  else out.integer(read)
  out.text('lag')
  if (stream.entries.count === 0) out.integer(0)
  else if (stream.isAllAfter(last)) out.integer(stream.entries.count)
  else if (passed === null) out.nothing()
  else out.integer(stream.added - passed)
}

function describe(context: CommandContext): void {
  const { args, out } = context
  const found = context.find(context.keys[0], 'stream')
  if (found === null) throw new ReplyError('ERR no such key')
  const isFull = context.word(0) === 'FULL'
  if (args.length > 0 && (!isFull || (args.length !== 1 && (args.length !== 3 || context.word(1) !== 'COUNT')))) {
    throw badOptions(context)
  }
  const count = args.length === 3 ? context.number(2) : -1
  const max = count < 0 ? 10 : count || ALL
  const stream = new Stream(found)
  const { entries, added, first } = stream
  out.map(isFull ? 9 : 10)
  out.text('length')
  out.integer(entries.count)
  // These two fields describe the data structure of Redis, so they are estimates.
  out.text('radix-tree-keys')
  out.integer(Math.ceil(entries.count / 100))
  out.text('radix-tree-nodes')
  out.integer(Math.ceil(entries.count / 100) + 1)
  out.text('last-generated-id')
  out.text(idText(stream.last))
  out.text('max-deleted-entry-id')
  out.text(idText(stream.deleted))
  out.text('entries-added')
  out.integer(added)
  out.text('recorded-first-entry-id')
  out.text(idText(first))
  if (!isFull) {
    out.text('groups')
    out.integer(found.tree(1).count)
    for (const [name, rank] of [
      ['first-entry', 0],
      ['last-entry', entries.count - 1],
    ] as const) {
      out.text(name)
      if (entries.count === 0) out.nothing()
      else writeEntry(context, entries.at(rank))
    }
    return
  }
  out.text('entries')
  const shownCount = Math.min(max, entries.count)
  out.array(shownCount)
  for (const entry of entries.entries(0, shownCount)) writeEntry(context, entry)
  const groups = groupsOf(stream)
  out.text('groups')
  out.array(groups.length)
  for (const group of groups) describeGroup(context, group, max)
}

/** Starts an array of up to `max` pending entries of one consumer, or of all (null), and yields them. */
function* listPending(
  { out }: CommandContext,
  group: ConsumerGroup,
  consumer: Uint8Array | null,
  max: number,
): Iterable<Pending> {
  let left = Math.min(max, group.pendingCount(consumer ?? undefined))
  out.array(left)
  for (const pending of group.pendingOf(consumer)) {
    yield pending
    if (--left === 0) return
  }
}

function describeGroup(context: CommandContext, group: ConsumerGroup, max: number): void {
  const { out } = context
  out.map(7)
  out.text('name')
  out.bytes(group.name)
  out.text('last-delivered-id')
  out.text(idText(group.last))
  writeProgress(context, group)
  out.text('pel-count')
  out.integer(group.pendingCount())
  out.text('pending')
  for (const { id, consumer, deliveredMs, deliveries } of listPending(context, group, null, max)) {
    out.array(4)
    out.text(idText(id))
    out.bytes(consumer)
    out.integer(deliveredMs)
    out.integer(deliveries)
  }
  out.text('consumers')
  out.array(group.consumerCount)
  for (const { name, seenMs, activeMs } of group.consumers()) {
    out.map(5)
    out.text('name')
    out.bytes(name)
    out.text('seen-time')
    out.integer(seenMs)
    out.text('active-time')
    out.integer(activeMs === 0 ? -1 : activeMs)
    out.text('pel-count')
    out.integer(group.pendingCount(name))
    out.text('pending')
    for (const { id, deliveredMs, deliveries } of listPending(context, group, name, max)) {
      out.array(3)
      out.text(idText(id))
      out.integer(deliveredMs)
      out.integer(deliveries)
    }
  }
}
