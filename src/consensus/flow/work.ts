/**
 * In flow control, a byte of a command is one unit of work, and each command adds a fixed amount. From request to
 * reply, a unit takes about this many ns. State machines report their work in ns, and this factor converts it to units.
 */
export const UNIT_NS = 8
export const WORK_PER_MS: number = 1e6 / UNIT_NS

/** A connection is light, and is served at once, while its requests in flight and its input are at most this work. */
export const LIGHT_WORK: number = 0.2 * WORK_PER_MS

/** The smallest quantum: the work that the scheduler lets a connection submit at once. */
export const MIN_QUANTUM_WORK: number = WORK_PER_MS

/** The time and the work that all heavy (not light) connections together get in one iteration of the event loop. */
export const SLICE_MS = 10
export const SLICE_WORK: number = SLICE_MS * WORK_PER_MS
