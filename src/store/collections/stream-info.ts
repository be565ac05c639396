import { reads } from '../redis/key-specs.ts'
import type { Rows } from '../redis/row.ts'
import { badOptions, type CommandContext, ReplyError } from './command-context.ts'
import { type ConsumerGroup, groupOf, groupsOf, UNKNOWN } from './consumer-group.ts'
import { Stream } from './stream.ts'
import { writeEntry } from './stream-entries.ts'
import { FIRST_ID, idText } from './stream-ids.ts'

const ALL = Number.POSITIVE_INFINITY

/** `XINFO`: what a stream, its groups and their consumers have. */
export const STREAM_INFO: Rows = {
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
        context.out.integer(group.consumers().length)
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
      const consumers = group.consumers()
      context.out.array(consumers.length)
      for (const { name, seenMs, activeMs } of consumers) {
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

/** How many entries a group has got, and how many are still before it. */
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
  // These tell how Redis keeps it.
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
  const groups = groupsOf(stream)
  if (!isFull) {
    out.text('groups')
    out.integer(groups.length)
    for (const [name, place] of [
      ['first-entry', 0],
      ['last-entry', entries.count - 1],
    ] as const) {
      out.text(name)
      if (entries.count === 0) out.nothing()
      else writeEntry(context, entries.at(place))
    }
    return
  }
  out.text('entries')
  const shownCount = Math.min(max, entries.count)
  out.array(shownCount)
  for (const entry of entries.entries(0, shownCount)) writeEntry(context, entry)
  out.text('groups')
  out.array(groups.length)
  for (const group of groups) describeGroup(context, group, max)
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
  const pending = group.pendingOf(null, FIRST_ID, max)
  out.array(pending.length)
  for (const { id, consumer, deliveredMs, deliveries } of pending) {
    out.array(4)
    out.text(idText(id))
    out.bytes(consumer)
    out.integer(deliveredMs)
    out.integer(deliveries)
  }
  out.text('consumers')
  const consumers = group.consumers()
  out.array(consumers.length)
  for (const { name, seenMs, activeMs } of consumers) {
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
    const own = group.pendingOf(name, FIRST_ID, max)
    out.array(own.length)
    for (const { id, deliveredMs, deliveries } of own) {
      out.array(3)
      out.text(idText(id))
      out.integer(deliveredMs)
      out.integer(deliveries)
    }
  }
}
