import { PHASES } from '../consensus/trace/events.ts'
import { type Life, type Lives, livesIn, reachText } from '../tools/dashboard/life.ts'
import { askAndPrint, askingFlags } from './http.ts'
import { aligned, wrapped } from './output.ts'
import type { Given } from './settings.ts'
import { toggle } from './settings.ts'

export const explain = {
  name: 'explain',
  args: ['<ROW.SLOT|KEY>'],
  summary:
    'Tells the story of an instance, or of the last ones that touched a key: who, when, and what they waited for.',
  flags: {
    ...askingFlags,
    key: toggle('ask for a key that looks like an instance'),
    json: toggle('print what each replica knows, as JSON'),
  },
  notes: [
    'An instance is a batch of commands: 0.17 is the 17th of the replica in row 0. Replicas remember a few thousand.',
    'Exit codes: 0 done, 2 wrong usage, 4 the replica cannot be reached, or refuses.',
  ].join('\n'),
  examples: [
    ['epaxos explain users/7', 'the last instances that touched the key'],
    ['epaxos explain 0.17', 'one instance'],
  ],
} as const

export function runExplain(given: Given<typeof explain.flags>): Promise<number> {
  const [wanted] = given.positionals as [string]
  const isKey = given.settings.key || !/^\d+\.\d+$/.test(wanted)
  const path = `/instances${isKey ? `?key=${encodeURIComponent(wanted)}` : `/${wanted}`}`
  return askAndPrint('explain', given, ['GET', path], (lives: Lives) => livesText(lives, wanted))
}

function livesText(lives: Lives, wanted: string): string {
  const texts = livesIn(lives).map(lifeText)
  if (texts.length === 0) texts.push(`This replica remembers no command for ${wanted}.\n`)
  if (lives.reach) texts.push(`${wrapped(reachText(lives.reach)).join('\n')}\n`)
  if (lives.silent.length > 0) texts.push(`Without an answer: replica ${lives.silent.join(', ')}.\n`)
  return texts.join('\n')
}

function lifeText({ title, sentences, replicas }: Life): string {
  const phases = PHASES.filter((phase) => replicas.some(({ afterMs }) => afterMs[phase] !== undefined))
  const rows = replicas.map(({ replica, afterMs }) => [
    `  replica ${replica}`,
    ...phases.map((phase) => (afterMs[phase] === undefined ? '-' : `${afterMs[phase].toFixed(1)} ms`)),
  ])
  const table = rows.length === 0 ? [] : aligned([['', ...phases], ...rows])
  return `${[title, ...sentences.flatMap(wrapped), ...table].join('\n')}\n`
}
