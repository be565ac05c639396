const HOUSEKEEPING_MS = 1000

/** The timers are captured at load time: a test that installs fake timers would otherwise stall the replica. */
const { setInterval, clearInterval } = globalThis

const tasks = new Set<() => void>()
let timer: NodeJS.Timeout | undefined

/**
 * Runs `action` every `ms`, until the returned function is called. Intervals of whole seconds share one wake-up of the
 * process, so their first run may come up to a second early.
 */
export function repeat(ms: number, action: () => void): () => void {
  if (ms <= 0 || ms % HOUSEKEEPING_MS !== 0) {
    // A deadline may have passed already, and Node.js prints a warning for a negative delay.
    const own = setInterval(action, Math.max(ms, 0))
    return () => clearInterval(own)
  }
  let runs = 0
  const task = () => (++runs * HOUSEKEEPING_MS) % ms === 0 && action()
  if (tasks.size === 0) timer = setInterval(runTasks, HOUSEKEEPING_MS)
  tasks.add(task)
  return () => tasks.delete(task) && tasks.size === 0 && clearInterval(timer)
}

function runTasks(): void {
  for (const task of [...tasks]) if (tasks.has(task)) task()
}
