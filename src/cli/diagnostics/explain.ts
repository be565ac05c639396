import { PHASES } from '../../consensus/trace/events.ts'
import { type Explanation, explainAll, type InstanceTraces, reachText } from '../../tools/dashboard/explanation.ts'
import { clientFlags, requestAndPrint } from '../base/http.ts'
import { aligned, wrapped } from '../base/output.ts'
import type { ParsedInput } from '../base/settings.ts'
import { toggle } from '../base/settings.ts'

export const explain = {
  name: 'explain',
  args: ['<ROW.SLOT|KEY>'],
  summary: 'Traces an instance, or the latest instances that touched a key: proposer, timing and dependencies.',
  flags: {
    ...clientFlags,
    key: toggle('treat the argument as a key even if it looks like an instance id'),
    json: toggle("print each replica's trace as JSON"),
  },
  notes: [
    'An instance is a batch of commands: 0.17 is the 17th one proposed by the first member (row 0). Replicas keep',
    'traces of the last few thousand.',
    'Exit codes: 0 success, 2 usage error, 4 replica unreachable, or request refused.',
  ].join('\n'),
  examples: [
    ['epaxos explain users/7', 'the last instances that touched the key'],
    ['epaxos explain 0.17', 'one instance'],
  ],
} as const

export function runExplain(given: ParsedInput<typeof explain.flags>): Promise<number> {
  const [wanted] = given.positionals as [string]
  const isKey = given.settings.key || !/^\d+\.\d+$/.test(wanted)
  const path = `/instances${isKey ? `?key=${encodeURIComponent(wanted)}` : `/${wanted}`}`
  return requestAndPrint('explain', given, ['GET', path], (traces: InstanceTraces) => tracesText(traces, wanted))
}

function tracesText(traces: InstanceTraces, wanted: string): string {
  const texts = explainAll(traces).map(explanationText)
  if (texts.length === 0) texts.push(`This replica has no trace of a command for ${wanted}.\n`)
  if (traces.reach) texts.push(`${wrapped(reachText(traces.reach)).join('\n')}\n`)
  if (traces.silent.length > 0) texts.push(`No response from replica ${traces.silent.join(', ')}.\n`)
  return texts.join('\n')
}

function explanationText({ title, sentences, replicas }: Explanation): string {
  const phases = PHASES.filter((phase) => replicas.some(({ afterMs }) => afterMs[phase] !== undefined))
  const rows = replicas.map(({ replica, afterMs }) => [
    `  replica ${replica}`,
    ...phases.map((phase) => (afterMs[phase] === undefined ? '-' : `${afterMs[phase].toFixed(1)} ms`)),
  ])
  const table = rows.length === 0 ? [] : aligned([['', ...phases], ...rows])
  return `${[title, ...sentences.flatMap(wrapped), ...table].join('\n')}\n`
}
