/**
 * Measures the journals on a real disk, in the temporary directory: `npm run bench -- storage`. Reports how long an
 * appended value takes to become durable, its CPU cost, and the replay speed. A replica appends one value per turn.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Latencies } from '../../src/cli/bench/load.ts'
import { FileJournal } from '../../src/consensus/storage/file-journal.ts'
import type { Journal } from '../../src/consensus/storage/journal.ts'
import { LmdbJournal } from '../../src/consensus/storage/lmdb.ts'
import { type Run, runPart } from '../harness/part.ts'
import { type Row, round, type Tables } from '../harness/result.ts'

const journals: Readonly<Record<string, (folder: string) => Promise<Journal>>> = {
  lmdb: (folder) => LmdbJournal.open(folder),
  file: (folder) => FileJournal.open(folder),
}

/** Turns with few records, with some hundred, and with a thousand of 1 KB. */
const cases = [200, 20_000, 1_000_000].flatMap((valueBytes) => [1, 4].map((inFlight) => ({ valueBytes, inFlight })))

await runPart('storage', measure)

async function measure({ smoke, brief, steps }: Run): Promise<Tables> {
  const [writes, reads]: [Row[], Row[]] = [[], []]
  const seconds = smoke ? 0.05 : brief ? 1 : 3
  const chosen = cases.filter(({ valueBytes }) => !brief || valueBytes < 1_000_000)
  await steps(
    chosen.flatMap((work) =>
      Object.entries(journals).map(([journal, open]) => ({
        name: `${journal}, ${work.valueBytes} bytes, ${work.inFlight} in flight`,
        seconds: seconds + 1,
        run: async () => {
          const folder = mkdtempSync(join(tmpdir(), 'epaxos-bench-'))
          try {
            writes.push({ journal, ...work, ...(await written(await open(folder), work, seconds)) })
            if (work.inFlight > 1)
              reads.push({ journal, valueBytes: work.valueBytes, ...(await replayed(open, folder)) })
          } finally {
            rmSync(folder, { recursive: true, force: true })
          }
        },
      })),
    ),
  )
  return { writes, reads }
}

/** Appends in a closed loop, with the case's number of values not yet durable. */
async function written(journal: Journal, { valueBytes, inFlight }: (typeof cases)[number], seconds: number) {
  const latencies = new Latencies()
  const value = new Uint8Array(valueBytes).fill(7)
  const sentAt: number[] = []
  const cpuBefore = process.cpuUsage()
  const startedAt = performance.now()
  await new Promise<void>((resolve, reject) => {
    const append = () => {
      sentAt.push(performance.now())
      journal.append(value)
    }
    let durable = 0
    journal.onDurable((upTo) => {
      const now = performance.now()
      const isOver = now - startedAt > seconds * 1000
      for (; durable < upTo; durable++) {
        latencies.add((now - (sentAt[durable] as number)) * 1000, 1)
        if (!isOver) append()
      }
      if (durable === sentAt.length) resolve()
    }, reject)
    for (let i = 0; i < inFlight; i++) append()
  })
  const elapsed = (performance.now() - startedAt) / 1000
  const { user, system } = process.cpuUsage(cpuBefore)
  await journal.close()
  const ms = (part: number) => round(latencies.quantile(part) / 1000)
  return {
    valuesPerSecond: round(sentAt.length / elapsed),
    mbPerSecond: round((sentAt.length * valueBytes) / elapsed / 1e6),

    p50Ms: ms(0.5),
    p99Ms: ms(0.99),
    p999Ms: ms(0.999),
    cpuMicrosPerValue: round((user + system) / sentAt.length),
  }
}

/** The page cache holds what was just written, as after a process restart. */
async function replayed(open: (folder: string) => Promise<Journal>, folder: string) {
  const startedAt = performance.now()
  const journal = await open(folder)
  let [values, bytes] = [0, 0]
  for (const { value } of journal.scan(journal.first)) {
    values++
    bytes += value.length
  }
  const ms = performance.now() - startedAt
  await journal.close()
  return { values, replayMs: round(ms), mbPerSecond: round(bytes / ms / 1000) }
}
