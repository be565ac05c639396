import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { loadOldCore, OLD_RULE } from '../../../scripts/playground/old-rule.mjs'
import { Core } from '../../../src/core/protocol/core.ts'
import type { Rule } from '../../../src/tools/playground/actions.ts'
import { type Chapter, playBeats, wordsOf } from '../../../src/tools/playground/chapters/chapter.ts'
import { CHAPTERS } from '../../../src/tools/playground/chapters/index.ts'
import { openLab, PlaygroundRun } from '../../../src/tools/playground/run.ts'
import { statusOf } from '../../../src/tools/playground/status.ts'
import { RECOVERY } from '../../verify/mutants/protocol/recovery.ts'

const test = suite('the chapters')

const root = fileURLToPath(new URL('../../..', import.meta.url))

const runs: Readonly<Record<Rule, PlaygroundRun>> = {
  present: new PlaygroundRun(await openLab({ replicas: 3, rule: 'present' }, Core)),
  old: new PlaygroundRun(await openLab({ replicas: 3, rule: 'old' }, await loadOldCore(root))),
}

/** Plays the chapter, each part by its rule; returns the sentences that are not true. */
function falseIn(chapter: Chapter, runOf: (rule: Rule) => PlaygroundRun = (rule) => runs[rule]): string[] {
  return chapter.beats.flatMap(({ begins }, from) => {
    const found: string[] = []
    if (from > 0 && begins === undefined) return found
    const run = runOf(begins ?? 'present')
    playBeats(chapter, from, run, (beat) => {
      for (const [sentence, holds] of Object.entries(beat.sentences))
        if (holds?.(run.world) === false) found.push(sentence)
    })
    return found
  })
}

for (const chapter of CHAPTERS) {
  test(`${chapter.title}: every sentence holds for the run`, () => {
    assert.equal(falseIn(chapter), [])
    for (const { sentences: says } of chapter.beats) assert.ok(Object.values(says).some((holds) => holds !== null))
    const words = chapter.beats.map(wordsOf).join(' ').split(/\s+/).length
    assert.ok(words >= 90 && words <= 165, `${words} words`)
  })
}

test('a sentence that is not true is found: by the present rule no command is lost', () => {
  const chapter = CHAPTERS.find(({ name }) => name === 'lost-command') as Chapter
  const { beats } = chapter
  assert.match(falseIn({ ...chapter, beats: beats.slice(0, 5) }, () => runs.present)[0] ?? '', /counts for ballot 5/)
})

test('replicas that detect a lost command halt, and the run continues', () => {
  playBeats(CHAPTERS.find(({ name }) => name === 'lost-command') as Chapter, 0, runs.old)
  assert.is(runs.old.do({ kind: 'by-itself' }), null)
  while (!runs.old.world.isSettled && !runs.old.world.isStuck) assert.is(runs.old.do({ kind: 'step' }), null)
  const stopped = runs.old.world.replicas.filter(({ failure }) => failure !== null)
  assert.ok(stopped.length > 0)
  assert.match(statusOf(runs.old.world) ?? '', /^A safety violation has halted replica/)
  for (const { failure, up, id } of stopped) {
    assert.match(failure ?? '', /has committed instance 0\.1 with a different outcome/)
    assert.not.ok(up)
    assert.match(runs.old.do({ kind: 'restart', replica: id }) ?? '', /has halted permanently/)
  }
})

test('the old rule is the defect of the mutants that the model checker finds', () => {
  const mutant = RECOVERY.find(({ name }) => name.startsWith('one ballot field'))
  assert.equal(mutant?.patches, [OLD_RULE])
})

test('only the page contains the old rule', () => {
  const dist = join(root, 'dist')
  const programs = readdirSync(dist, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.js'))
  const having = (text: string) => programs.filter((name) => readFileSync(join(dist, name), 'utf8').includes(text))
  const [own = '', more = ''] = OLD_RULE.to.trim().split('\n')
  assert.ok(having(own.trim()).length > 1)
  assert.equal(having(more.trim()), [])
})

test.run()
