/**
 * Preloaded by a replica (`node --import`). Appends the longest event loop turn of each second to the file
 * `TURNS_FILE`. Each line is a JSON object: the end of the second (Unix ms), the turn's duration, and how much of it
 * the thread waited for a CPU, in ms. Linux only.
 */
import { appendFileSync, readFileSync } from 'node:fs'

const file = process.env.TURNS_FILE
const SECOND_MS = 1000

if (file !== undefined) {
  let [atMs, waitedMs] = [performance.now(), waited()]
  let [beganMs, longest] = [atMs, { turnMs: 0, waitedMs: 0 }]
  setInterval(() => {
    const [nowMs, nowWaitedMs] = [performance.now(), waited()]
    const turnMs = nowMs - atMs
    if (turnMs > longest.turnMs) longest = { turnMs, waitedMs: nowWaitedMs - waitedMs }
    if (nowMs - beganMs >= SECOND_MS) {
      appendFileSync(file, `${JSON.stringify({ endedAt: Date.now(), ...longest })}\n`)
      beganMs = nowMs
      longest = { turnMs: 0, waitedMs: 0 }
    }
    // Exclude the time spent in this callback.
    atMs = performance.now()
    waitedMs = waited()
  }, 1).unref()
}

/** Returns the time that the thread has waited for a CPU since it started. */
function waited() {
  return Number(readFileSync(`/proc/self/task/${process.pid}/schedstat`, 'latin1').split(' ')[1]) / 1e6
}
