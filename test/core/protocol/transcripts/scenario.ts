import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { type EngineMaker, engineMakers } from '../../../support/clusters/engine-makers.ts'
import { Transcript } from './transcript.ts'

/** `write` rewrites the transcripts. `ignore` leaves only the assertions of the scenarios. */
const MODE = process.env.EPAXOS_TRANSCRIPTS

const CONTEXT_LINES = 3
const MAX_CHANGED_LINES = 12

type Play = (maker: EngineMaker, transcript: Transcript) => void

/**
 * Returns a function that adds a numbered scenario of test/scenarios.md to the suite. On each engine, the scenario must
 * pass its own assertions, and record the transcript that is committed in this folder.
 */
export function scenariosOf(test: (title: string, run: () => void) => void, mode = MODE) {
  return (title: string, play: Play): void => {
    for (const maker of engineMakers) {
      test(`${title} (${maker.kind})`, () => {
        const transcript = new Transcript(title)
        play(maker, transcript)
        if (mode === 'ignore') return
        const file = fileOf(title)
        const url = new URL(file, import.meta.url)
        // Only the first engine writes, so that the other is still compared with it.
        if (mode === 'write' && maker === engineMakers[0]) writeFileSync(url, transcript.text)
        const committed = existsSync(url) ? readFileSync(url, 'utf8') : ''
        if (committed !== transcript.text) throw new Error(difference(file, committed, transcript.text))
      })
    }
  }
}

/** Returns the name of a transcript's file: the number of the scenario, and the first words of its title. */
export function fileOf(title: string): string {
  const [number = '', ...words] = title.toLowerCase().match(/\w+/g) ?? []
  return `${[number.padStart(2, '0'), ...words.slice(0, 7)].join('-')}.txt`
}

/** Shows where two texts diverge. The diff of uvu would print both in full, with a dot for each space. */
function difference(file: string, committed: string, actual: string): string {
  const [before, after] = [committed.split('\n'), actual.split('\n')]
  let first = 0
  while (before[first] === after[first]) first++
  while (Math.min(before.length, after.length) > first && before.at(-1) === after.at(-1)) {
    before.pop()
    after.pop()
  }
  const changed = (sign: string, lines: string[]): string[] =>
    lines.slice(first, first + MAX_CHANGED_LINES + 1).map((line, i) => `${sign} ${i < MAX_CHANGED_LINES ? line : '…'}`)
  return [
    `transcripts/${file}:${first + 1} (-) differs from this run (+):`,
    ...before.slice(Math.max(0, first - CONTEXT_LINES), first).map((line) => `  ${line}`),
    ...changed('-', before),
    ...changed('+', after),
    'If the change is intended, run `npm run transcripts`, and check the result against the title.',
  ].join('\n')
}
