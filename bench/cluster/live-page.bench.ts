/**
 * Measures the cost of the dashboard: `npm run bench -- live-page`. Clients write a thousand times per second at three
 * replicas, which starts about as many instances, while a browser shows the first replica's dashboard. Prints the frame
 * rate, the rate of new instances, and the longest turn of that replica's event loop, with and without a browser. The
 * browser and the replicas share the CPUs, so a turn may include waiting for one. `BENCH_SECONDS` is the duration of
 * each run (8). Needs Chromium and Linux.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import type { Page } from 'playwright-core'
import { withPage } from '../../test/support/browser.ts'
import { PROGRAM, startReplicas } from '../harness/replicas.ts'

const SECONDS = Number(process.env.BENCH_SECONDS ?? 8)
/** Writes per second at each replica. */
const RATE = 334
const SETTLE_SECONDS = 5

const TURNS = 'turns.txt'
const watched = (id: number, folder: string) => {
  const preloaded = pathToFileURL(join(import.meta.dirname, 'turns.mjs'))
  return id === 0 ? { TURNS_FILE: join(folder, TURNS), NODE_OPTIONS: `--import ${preloaded}` } : {}
}
const replicas = await startReplicas({ durability: 'memory' }, { environment: watched })
try {
  console.log(`not shown: ${await measure(null)}`)
  console.log(`shown: ${await withPage(measure)}`)
} finally {
  await replicas.end()
}
process.exit(0)

async function measure(page: Page | null): Promise<string> {
  const urls = replicas.urls.flatMap((url) => ['--url', url])
  const load = ['--rate', String(RATE), '--warmup', '1', '--seconds', String(SETTLE_SECONDS + SECONDS + 2)]
  const child = spawn(process.execPath, [PROGRAM, 'bench', '--json', ...urls, ...load], { stdio: 'ignore' })
  const ended = once(child, 'exit')
  try {
    await page?.goto(`${replicas.urls[0]}/`)
    await pause(1000 * SETTLE_SECONDS)
    // The page only draws what is visible.
    await page?.locator('#graph').scrollIntoViewIfNeeded()
    const counter = await page?.evaluateHandle(countFrames)
    const [before, startedAt] = [await metrics(), Date.now()]
    await pause(1000 * SECONDS)
    const endedAt = Date.now()
    const after = await metrics()
    const seconds = (endedAt - startedAt) / 1000
    const frames = ((await counter?.jsonValue())?.frames ?? 0) / seconds
    const instances =
      (sum(after, 'epaxos_executed_instances_total') - sum(before, 'epaxos_executed_instances_total')) / seconds
    const { turnMs, waitedMs } = longestTurn(startedAt, endedAt)
    const drawn = page !== null ? `${frames.toFixed(0)} frames a second, ` : ''
    const longest = `the longest turn took ${turnMs.toFixed(1)} ms, ${waitedMs.toFixed(1)} ms of it without a processor`
    return `${instances.toFixed(0)} instances a second, ${drawn}${longest}`
  } finally {
    await ended
  }
}

/** Runs in the page, and counts the frames that it draws from now on. */
function countFrames(): { frames: number } {
  const counter = { frames: 0 }
  const { clearRect } = CanvasRenderingContext2D.prototype
  CanvasRenderingContext2D.prototype.clearRect = function (...area) {
    counter.frames++
    clearRect.apply(this, area)
  }
  return counter
}

/** Returns the longest turn among the seconds that lie entirely within this span, given in Unix ms. */
function longestTurn(from: number, to: number): { turnMs: number; waitedMs: number } {
  const lines = readFileSync(join(replicas.folder, TURNS), 'utf8').trim().split('\n')
  return lines
    .map((line) => JSON.parse(line) as { endedAt: number; turnMs: number; waitedMs: number })
    .filter(({ endedAt }) => endedAt - 1000 >= from && endedAt <= to)
    .reduce((one, other) => (other.turnMs > one.turnMs ? other : one))
}

/** Fetches the metrics of the first replica. */
async function metrics(): Promise<string> {
  return (await fetch(`${replicas.urls[0]}/metrics`)).text()
}

/** Sums all metrics whose name has this prefix. */
function sum(text: string, name: string): number {
  const lines = text.split('\n').filter((line) => line.startsWith(name))
  return lines.reduce((total, line) => total + Number(line.slice(line.lastIndexOf(' '))), 0)
}
