/**
 * Measures how failures affect clients: `npm run bench -- failure`. Three processes with disks handle puts at a fixed
 * rate, while one of them is killed and restarted, is slowed down, or loses its disk and is replaced. The figures are
 * for the clients of the two others. A gap is the longest time in which one of these replicas acknowledged no put.
 */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { type Run, runPart, type Step } from '../harness/part.ts'
import { type Replicas, startReplicas } from '../harness/replicas.ts'
import { median, type Row, type Tables } from '../harness/result.ts'
import { SteadyLoad } from '../harness/steady-load.ts'
import { Survivors } from './survivors.ts'

/** Puts a second at each replica. */
const RATE = 500
const SMOKE_RATE = 50
const KEYS = 100_000
const VICTIM = 2
const KILLS = 20
/** The time between a kill and the restart. */
const DOWN_MS = 1000
/** A slow replica is paused most of the time. */
const STOPPED_MS = 45
const RUNNING_MS = 5
const AGAIN_MS = 50

await runPart('failure', measure)

async function measure({ smoke, steps }: Run): Promise<Tables> {
  const quietMs = smoke ? 200 : 3000
  const subject = await startReplicas()
  const survivors = new Survivors(subject, VICTIM)
  const loads = subject.urls.map((url, id) => {
    const latencies = survivors.responses[id]
    return new SteadyLoad(url, smoke ? SMOKE_RATE : RATE, { keys: KEYS, ...(latencies !== undefined && { latencies }) })
  })
  const tables = { gaps: [] as Row[], events: [] as Row[], timeline: [] as Row[] }
  const watched = Object.entries(scenarios(subject, quietMs)).map(
    ([scenario, happens]): Step => ({
      name: scenario,
      seconds: 4 + (3 * quietMs) / 1000,
      run: async () => {
        await survivors.begin()
        await pause(quietMs)
        await happens((event) => tables.events.push({ scenario, seconds: survivors.seconds, event }))
        await pause(quietMs)
        const { gapMs } = survivors
        tables.gaps.push({ scenario, times: 1, medianMs: gapMs, longestMs: gapMs, ...(await survivors.costs()) })
        tables.timeline.push(...survivors.timeline().map((row) => ({ scenario, ...row })))
      },
    }),
  )
  const kills = {
    name: 'killed repeatedly',
    seconds: 3 * KILLS,
    run: async () => void tables.gaps.push(await kill()),
  }
  const kill = async () => {
    const gaps: number[] = []
    const costs: Row[] = []
    for (let i = 0; i < KILLS; i++) {
      await survivors.begin()
      await subject.kill(VICTIM)
      await pause(DOWN_MS)
      gaps.push(survivors.gapMs)
      costs.push(await survivors.costs())
      await subject.start(VICTIM)
      await pause(DOWN_MS / 2)
    }
    const middle = (name: string) => median(costs.flatMap((row) => (row[name] as number | null) ?? []))
    return {
      scenario: 'One of three is killed',
      times: KILLS,
      medianMs: median(gaps),
      longestMs: Math.max(...gaps),
      cpuMicrosPerCommand: middle('cpuMicrosPerCommand'),
      fastPathRatio: middle('fastPathRatio'),
    }
  }
  try {
    await pause(quietMs)
    // Replacing a replica also kills and starts it.
    await steps(smoke ? watched.slice(1) : [...watched, kills])
    await Promise.all(loads.map((load) => load.stop()))
  } finally {
    await subject.end()
  }
  return tables
}

type Scenario = (log: (event: string) => void) => Promise<void>

/** Each scenario ends with three running replicas. */
function scenarios(subject: Replicas, quietMs: number): Readonly<Record<string, Scenario>> {
  return {
    'One of three is killed, and comes back': async (log) => {
      log('killed')
      await subject.kill(VICTIM)
      await pause(quietMs)
      log('started')
      await subject.start(VICTIM)
      log('ready')
    },
    'One of three is slow': async (log) => {
      log('slow')
      const pid = subject.pids()[VICTIM] as number
      for (const end = performance.now() + quietMs; performance.now() < end; await pause(RUNNING_MS)) {
        process.kill(pid, 'SIGSTOP')
        await pause(STOPPED_MS)
        process.kill(pid, 'SIGCONT')
      }
      log('as before')
    },
    'One of three loses its disk, and is replaced': async (log) => {
      log('disk lost')
      await subject.kill(VICTIM)
      rmSync(join(subject.folder, String(VICTIM)), { recursive: true })
      await pause(quietMs)
      log('started')
      const ready = subject.start(VICTIM)
      const change = () => fetch(`${subject.urls[0]}/members`, { method: 'POST', body: `{"replace":${VICTIM}}` })
      // Retry until the new replica is waiting to be added.
      while ((await change()).status !== 200) await pause(AGAIN_MS)
      log('replaced')
      await ready
      log('ready')
    },
  }
}
