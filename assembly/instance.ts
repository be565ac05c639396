import { allocate, clear, countLive, release, reserveLines, Stack } from './memory'
import { hash, HashTable, HASH_TABLE_BYTES } from './hash-table'

// The instances of a row are stored in slot order, in pages, so a scan of a row reads memory sequentially and needs no
// lookup per instance.
//
// A search jumps from instance to instance, but reads only a few fields of most of them. These fields are stored
// separately from the details, as densely as possible: eight neighbours share a cache line, and a million instances
// take 8 MB of such lines.

/** The payload was entered. */
export const KNOWN: u16 = 1
export const EVERYTHING: u16 = 2
export const COMMITTED: u16 = 4
export const NOOP: u16 = 8
export const EXECUTED: u16 = 16
/** In its own row, the instance depends on exactly the lower slots, as every proposal of a replica does. */
export const COVERS: u16 = 32
/** Reached by the current traversal. */
export const REACHED: u16 = 64
/** The predecessors of the instance determine its edges: see assembly/predecessors.ts. */
export const DIRECT: u16 = 128
/** The instance reads keys that it does not write. */
export const READS: u16 = 256
/** Other instances may be waiting for this one. */
export const AWAITED: u16 = 512
/** On Tarjan's stack. */
export const OPEN: u16 = 1024
/** The instance is the smallest member of a component with several members. */
export const LEADS: u16 = 2048
/** The two highest bits of the flags hold a {@link Wait}. */
const WAIT_SHIFT: u16 = 14
const WAIT_MASK: u16 = 3 << WAIT_SHIFT

export const enum Wait {
  nothing,
  /** Waits until the payloads of a row are known up to a slot. */
  payloads,
  /** The commit of the instance `waitsOn`. */
  commit,
  /** The execution of the instance `waitsOn`. */
  execution,
}

/**
 * The line of eight neighbours holds the slot of the first one (8 bytes), the address of its details, the row (4 bytes
 * each), then the flags of all (2 bytes each) and their levels (4 bytes each).
 */
const LINE: usize = 64
const FLAGS: usize = 16
const NEIGHBOURS: usize = 8

/** The address of an instance is that of its flags, which are 0 if the instance is unknown or truncated. */
@unmanaged
export class Instance {
  flags: u16

  // @ts-ignore: decorator
  @inline
  get row(): u32 {
    return load<u32>(this.line, 12)
  }

  // @ts-ignore: decorator
  @inline
  get slot(): f64 {
    return load<f64>(this.line) + <f64>(<i32>this.index)
  }

  /**
   * At least 1 during the call that executes the instance, and 0 afterwards. Before that, the search uses the field.
   */
  // @ts-ignore: decorator
  @inline
  get level(): u32 {
    return load<u32>(this.levelCell)
  }

  // @ts-ignore: decorator
  @inline
  set level(level: u32) {
    store<u32>(this.levelCell, level)
  }

  // @ts-ignore: decorator
  @inline
  get wait(): Wait {
    return <Wait>(this.flags >> WAIT_SHIFT)
  }

  // @ts-ignore: decorator
  @inline
  set wait(wait: Wait) {
    this.flags = (this.flags & ~WAIT_MASK) | (<u16>wait << WAIT_SHIFT)
  }

  // @ts-ignore: decorator
  @inline
  get details(): Details {
    return changetype<Details>(<usize>load<u32>(this.line, 8) + this.index * detailBytes)
  }

  // @ts-ignore: decorator
  @inline
  private get line(): usize {
    return changetype<usize>(this) & ~(LINE - 1)
  }

  /** The index of the instance within its cache line. */
  // @ts-ignore: decorator
  @inline
  private get index(): usize {
    return (changetype<usize>(this) >> 1) & (NEIGHBOURS - 1)
  }

  // @ts-ignore: decorator
  @inline
  private get levelCell(): usize {
    return this.line + FLAGS + 2 * NEIGHBOURS + (this.index << 2)
  }
}

/** The remaining fields of an instance. Its dependency vector follows them. */
@unmanaged
export class Details {
  /** How far its direct dependencies are known to be committed: steps passed, and the slot within the next step. */
  cursorSlot: f64
  cursor: u32
  /** `keyCount` addresses of keys; WRITES is added if the instance writes the key. Its predecessors follow them. */
  keyCount: u32
  predecessors: u32
  keys: usize

  /** The next member of its component. */
  member: usize
  /** The first instance that waits on this one. */
  waiters: usize
  waitsOn: usize
  /** Neighbours in the list of instances that wait on the same instance. */
  before: usize
  after: usize
}

export let replicas: u32 = 0

const PAGE_BITS: u32 = 6
const PAGE: u32 = 1 << PAGE_BITS
const LINES: usize = (<usize>PAGE / NEIGHBOURS) * LINE
/** One cache line for the page header, and the lines of its instances. */
const PAGE_BYTES: usize = LINE + LINES
/** The number of pages that are reserved at once, so that they are contiguous. */
const PAGES_TOGETHER: usize = 32

/** The page header. The lines of the instances start at the next cache line. */
@unmanaged
class Page {
  /** The two lanes under which the hash table of pages finds it. */
  lo: u32
  hi: u32
  /** Where the details of its instances are. */
  details: usize
}

const pages = changetype<HashTable>(memory.data(HASH_TABLE_BYTES, 8))
/** A freed page is reused only as a page, so the address of an instance always points to an instance. */
const freePages = changetype<Stack>(memory.data(12, 4))
/** The memory that is reserved for future pages. */
let sparePages: usize = 0
let sparePagesEnd: usize = 0
/** Per row the number of the page that was used last, plus 1, and the address of its lines. */
const lastNumbers = memory.data(8 * 16, 8)
const lastLines = memory.data(4 * 16, 4)

const VECTOR: usize = (offsetof<Details>() + 7) & ~7
let detailBytes: usize = 0

/** Whether an instance was ever added. */
export let hasInstances: bool = false

export function openInstances(count: u32): void {
  replicas = count
  detailBytes = VECTOR + (<usize>count << 3)
  pages.open()
}

/** 0 if nothing is known of the instance. */
// @ts-ignore: decorator
@inline
export function findInstance(row: u32, slot: f64): usize {
  const lines = linesOf(row, numberOf(slot))
  if (!lines) return 0
  const x = cellIn(lines, slot)
  return changetype<Instance>(x).flags ? x : 0
}

/** The caller sets its flags. */
export function addInstance(row: u32, slot: f64): Instance {
  const number = numberOf(slot)
  let lines = linesOf(row, number)
  if (!lines) lines = addPage(row, number)
  const x = changetype<Instance>(cellIn(lines, slot))
  x.details.cursorSlot = Infinity
  countLive(<f64>instanceBytes())
  return x
}

/** Instances of a row are dropped in the order of their slots, none is left out. */
export function dropInstance(x: Instance): void {
  x.flags = 0
  countLive(-<f64>instanceBytes())
  if (indexOf(x.slot) != PAGE - 1) return
  const page = findPage(x.row, numberOf(x.slot))
  store<u64>(lastNumbers + (x.row << 3), 0)
  pages.remove(page)
  freePages.push(page)
}

// @ts-ignore: decorator
@inline
function instanceBytes(): usize {
  return LINE / NEIGHBOURS + detailBytes
}

// @ts-ignore: decorator
@inline
function cellIn(lines: usize, slot: f64): usize {
  const index = <usize>indexOf(slot)
  return lines + (index / NEIGHBOURS) * LINE + FLAGS + ((index % NEIGHBOURS) << 1)
}

/** Returns the number of the page that contains the slot. */
// @ts-ignore: decorator
@inline
function numberOf(slot: f64): u64 {
  return <u64>(<i64>slot >> PAGE_BITS)
}

/** Returns the index of the slot within its page. */
// @ts-ignore: decorator
@inline
function indexOf(slot: f64): u32 {
  return <u32>(<i64>slot) & (PAGE - 1)
}

/** The lines of the page, 0 if there is none. */
// @ts-ignore: decorator
@inline
function linesOf(row: u32, number: u64): usize {
  if (load<u64>(lastNumbers + (row << 3)) == number + 1) return <usize>load<u32>(lastLines + (row << 2))
  return findLines(row, number)
}

function findLines(row: u32, number: u64): usize {
  const page = findPage(row, number)
  return page ? remember(row, number, page + LINE) : 0
}

function findPage(row: u32, number: u64): usize {
  return pages.find(hashOf(row, number), <u32>number, highLane(row, number))
}

/** Returns the lines of the new page. */
function addPage(row: u32, number: u64): usize {
  hasInstances = true
  const page = changetype<Page>(freePages.length ? freePages.pop() : reservePage())
  page.lo = <u32>number
  page.hi = highLane(row, number)
  const lines = changetype<usize>(page) + LINE
  clear(page.details, <usize>PAGE * detailBytes)
  clear(lines, LINES)
  for (let index: usize = 0; index < PAGE; index += NEIGHBOURS) {
    const line = lines + (index / NEIGHBOURS) * LINE
    store<f64>(line, <f64>((number << PAGE_BITS) + index))
    store<u32>(line, <u32>(page.details + index * detailBytes), 8)
    store<u32>(line, row, 12)
  }
  pages.add(hashOf(row, number), changetype<usize>(page))
  return remember(row, number, lines)
}

function reservePage(): usize {
  if (sparePages == sparePagesEnd) {
    sparePages = reserveLines(PAGE_BYTES * PAGES_TOGETHER)
    sparePagesEnd = sparePages + PAGE_BYTES * PAGES_TOGETHER
  }
  const page = sparePages
  sparePages += PAGE_BYTES
  changetype<Page>(page).details = reserveLines(<usize>PAGE * detailBytes)
  return page
}

function remember(row: u32, number: u64, lines: usize): usize {
  store<u64>(lastNumbers + (row << 3), number + 1)
  store<u32>(lastLines + (row << 2), <u32>lines)
  return lines
}

function hashOf(row: u32, number: u64): u32 {
  return hash(<u32>number, highLane(row, number))
}

// @ts-ignore: decorator
@inline
function highLane(row: u32, number: u64): u32 {
  return <u32>(number >> 32) | (row << 24)
}

// @ts-ignore: decorator
@inline
export function dependency(x: Instance, row: u32): f64 {
  return load<f64>(vectorOf(x.details) + (<usize>row << 3))
}

/** The dependencies, 8 bytes per row. */
// @ts-ignore: decorator
@inline
export function vectorOf(details: Details): usize {
  return changetype<usize>(details) + VECTOR
}

/** Allocates the block for the addresses of `count` keys, followed by the predecessors. */
export function reserveKeys(details: Details, count: u32, predecessors: u32): void {
  details.keyCount = count
  details.predecessors = predecessors
  details.keys = count ? allocate(bytesOfKeys(details)) : 0
}

export function releaseKeys(x: Instance): void {
  const details = x.details
  if (details.keyCount) release(details.keys, bytesOfKeys(details))
  details.keyCount = 0
}

// @ts-ignore: decorator
@inline
function bytesOfKeys(details: Details): usize {
  return <usize>(details.keyCount + details.predecessors) << 2
}
