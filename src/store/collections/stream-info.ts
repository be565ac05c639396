import { type Group, groupOf, groupsOf, UNKNOWN } from './consumer-group.ts'
import { Stream } from './stream.ts'
import { writeEntry } from './stream-entries.ts'
import { FIRST_ID, idText } from './stream-ids.ts'
import { badOptions, type Operations, Refused, reads, type Work } from './work.ts'

const ALL = Number.POSITIVE_INFINITY

/** `XINFO`: what a stream, its groups and their consumers have. */
export const STREAM_INFO: Operations = {
  'xinfo|stream': reads(describe),
  'xinfo|groups': reads((work) => {
    const found = work.find(work.keys[0], 'stream')
    if (found === null) throw new Refused('ERR no such key')
    const stream = new Stream(found)
    const groups = groupsOf(stream)
    work.out.array(groups.length)
    for (const group of groups) {
      work.out.map(6)
      work.out.text('name')
      work.out.bytes(group.name)
      work.out.text('consumers')
      work.out.integer(group.consumers().length)
      work.out.text('pending')
      work.out.integer(group.pendingCount())
      work.out.text('last-delivered-id')
      work.out.text(idText(group.last))
      writeProgress(work, group)
    }
  }),
  'xinfo|consumers': reads((work) => {
    const { group } = groupOf(work, 'ERR no such key')
    const consumers = group.consumers()
    work.out.array(consumers.length)
    for (const { name, seenMs, activeMs } of consumers) {
      work.out.map(4)
      work.out.text('name')
      work.out.bytes(name)
      work.out.text('pending')
      work.out.integer(group.pendingCount(name))
      work.out.text('idle')
      work.out.integer(Math.max(0, work.nowMs - seenMs))
      work.out.text('inactive')
      work.out.integer(activeMs === 0 ? -1 : Math.max(0, work.nowMs - activeMs))
    }
  }),
}

/** How many entries a group has got, and how many are still before it. */
function writeProgress({ out }: Work, { stream, last, read }: Group): void {
  const isCounted = read !== UNKNOWN && !stream.lacksBehind(last)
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

function describe(work: Work): void {
  const { args, out } = work
  const found = work.find(work.keys[0], 'stream')
  if (found === null) throw new Refused('ERR no such key')
  const isFull = work.word(0) === 'FULL'
  if (args.length > 0 && (!isFull || (args.length !== 1 && (args.length !== 3 || work.word(1) !== 'COUNT')))) {
    throw badOptions(work)
  }
  const count = args.length === 3 ? work.number(2) : -1
  const most = count < 0 ? 10 : count || ALL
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
      else writeEntry(work, entries.at(place))
    }
    return
  }
  out.text('entries')
  const shownCount = Math.min(most, entries.count)
  out.array(shownCount)
  for (const entry of entries.entries(0, shownCount)) writeEntry(work, entry)
  out.text('groups')
  out.array(groups.length)
  for (const group of groups) describeGroup(work, group, most)
}

function describeGroup(work: Work, group: Group, most: number): void {
  const { out } = work
  out.map(7)
  out.text('name')
  out.bytes(group.name)
  out.text('last-delivered-id')
  out.text(idText(group.last))
  writeProgress(work, group)
  out.text('pel-count')
  out.integer(group.pendingCount())
  out.text('pending')
  const pending = group.pendingOf(null, FIRST_ID, most)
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
    const own = group.pendingOf(name, FIRST_ID, most)
    out.array(own.length)
    for (const { id, deliveredMs, deliveries } of own) {
      out.array(3)
      out.text(idText(id))
      out.integer(deliveredMs)
      out.integer(deliveries)
    }
  }
}
