/**
 * What a command may use. For a write it comes from the header of its group, so it is the same on every replica. A read
 * runs only on the replica that responds, and has the maximum of that replica.
 */
export interface Allowance {
  /** The estimated running time, in ns. It is counted in logical units, never measured. */
  readonly work: number
  /** The bytes that the command may hold while it runs: scratch space, replies, and its undo log. */
  readonly memory: number
  /** The bytes of its result, whether or not a client is waiting for it. */
  readonly reply: number
  /** The net increase of `Sizes.liveBytes`, judged when the command ends. */
  readonly growth: number
}

export type Resource = keyof Allowance

export const NO_LIMITS: Allowance = {
  work: Number.POSITIVE_INFINITY,
  memory: Number.POSITIVE_INFINITY,
  reply: Number.POSITIVE_INFINITY,
  growth: Number.POSITIVE_INFINITY,
}

/** Why a command was rolled back: it needs at least `needed` units of a resource, which is more than it was allowed. */
export interface Excess {
  readonly resource: Resource
  readonly needed: number
  /** The command takes an element from a queue, so it may grow into the workers' part of the reserve. */
  readonly isMove?: true
}

/** The resources in the order of their codes in results and snapshots. */
export const RESOURCES: readonly Resource[] = ['work', 'memory', 'reply', 'growth']

/** The limits on one command. They are settings of the replica that accepts it. */
export interface CommandLimits {
  /** The work in ms. It is estimated from the elements and bytes that the command touches, never measured. */
  readonly maxCommandWorkMs: number
  /** The transient memory in bytes. */
  readonly maxCommandMemoryBytes: number
  /** The size of the reply in bytes. */
  readonly maxReplyBytes: number
}

export const COMMAND_LIMITS: CommandLimits = {
  maxCommandWorkMs: 325,
  maxCommandMemoryBytes: 128 << 20,
  maxReplyBytes: 32 << 20,
}

/** The valid settings. A group stores each limit in 32 bits, and work in µs. */
export const COMMAND_LIMIT_RANGES: Readonly<Record<keyof CommandLimits, readonly [min: number, max: number]>> = {
  maxCommandWorkMs: [1, 3_600_000],
  maxCommandMemoryBytes: [1 << 20, 2 ** 31],
  maxReplyBytes: [1 << 10, 1 << 29],
}

/**
 * The place of a forwarded batch in its chain (chains.ts), or of the first command of a group in its pooled stream
 * (streams.ts). All fields are integers below 2⁵³.
 */
export interface ChainStep {
  readonly chain: number
  /** The step takes effect only if the one with the previous number has completed, or is abandoned. */
  readonly number: number
  /** The steps up to this number have completed, or are abandoned. It is below `number`. */
  readonly after: number
}

/** The place of a group in a pooled stream, or `session` if its request numbers are its place. */
export type StreamPlace = ChainStep | 'session'

/** What the replica that accepts a group allows its commands. It is stored in the group (groups.ts). */
export interface GroupAllowance extends Allowance {
  /** Whether no attempt would get a larger reply. A command that exceeds it then fails, and does not halt the group. */
  readonly isReplyFinal: boolean
  /** Whether writes get only a small part of `work`. One that needs more halts the group. Default: false. */
  readonly isTrial?: boolean
  /** Whether a write outside a trial may exceed `work`, on the work credit (group-allowance.ts). Default: false. */
  readonly hasWorkCredit?: boolean
  /** The most growth that any attempt would get. A write that needs more fails, and does not halt the group. */
  readonly room: number
  /** Whether a write that {@link Excess.isMove} halts the group even above `room`. Default: false. */
  readonly hasMoveRoom?: boolean
  /** The stream to which the group belongs, if any. */
  readonly stream: StreamPlace | undefined
  /** Absent or null if no command of the group depends on expiries, or the agreed time is unknown. */
  readonly check?: ExpiryCheck | null
}

/** What the coordinator of a group assumes about the entries that it accesses (expiry-check.ts). */
export interface ExpiryCheck {
  /** No entry is due at this time, in ms since 1970, which has certainly passed. */
  readonly passedMs: number
  /** By how much expiries that have overtaken it may advance that time, in ms. 0 if no command sees several entries. */
  readonly leadMs: number
  /** Whether its commands may have been stamped before that time, for an earlier attempt. */
  readonly isRepeated: boolean
  /** Whether its batch writes all entries that it names, so that they are expired instead of failing the check. */
  readonly expires: boolean
}

/** Why a group stopped before its end. */
export interface Halt {
  /**
   * `work`, `reply`, `growth`: too little of the resource was left for the next command. `order`: that command is
   * not next in its stream. `closed`: its pooled stream is closed, so it never will be. `machine`: a command called
   * `ResultBuffer.halt`, so the rest is refused instead of resent. `expiry`: its {@link ExpiryCheck} has failed.
   */
  readonly reason: Exclude<Resource, 'memory'> | 'order' | 'closed' | 'machine' | 'expiry'
  /** How much of the resource the next command needs at least. */
  readonly needed: number
  /** The next command needs more than `GroupAllowance.room`, and asks for it as a move. */
  readonly isMove?: true
  /** The next command is a read that has failed its trial. It needs room for a large reply too. */
  readonly isLargeRead?: true
}

/** A write that has used the work credit, or has failed at one of the {@link CommandLimits}. */
export interface Overrun {
  /** The work that it did, in ns. */
  readonly work: number
  /** The part of that work above the limit, as a fraction of the full credit. */
  readonly creditShare: number
  /** The resource for which it failed; null if it did not. */
  readonly exceeded: Resource | null
}

/** What the groups of an instance have used, by their index in the batch. Only its proposer learns this. */
export interface GroupReports {
  /** The net change of `Sizes.liveBytes`. */
  readonly growths: readonly number[]
  readonly halts: ReadonlyMap<number, Halt>
  /** What `Budget` has counted beyond the size of the commands, and the number of commands that caused any of it. */
  readonly works: readonly number[]
  readonly counts: readonly number[]
  /** See `ResultWriter.profiles`. */
  readonly profiles: readonly (readonly unknown[] | null)[]
}
