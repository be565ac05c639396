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
  /** The net increase of `StateMachine.liveBytes`, judged when the command ends. */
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
}
