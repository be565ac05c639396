import { failedOver, type Outcome, type Trial } from './outcome.ts'

const distinct = (values: readonly string[]) => [...new Set(values)]
const row = (cells: readonly string[]) => `| ${cells.join(' | ')} |`
const labelOf = ({ client, version }: Outcome) => `${client} ${version}`
const tableOf = (head: readonly string[], rows: readonly (readonly string[])[]) =>
  [head, head.map(() => '---'), ...rows].map(row).join('\n')

function cellOf(outcome: Outcome | undefined): string {
  if (outcome === undefined) return 'not run'
  const { pauseMs, errors, twice, lost, late, exits } = outcome
  const parts = [
    failedOver(outcome) ? `${(pauseMs / 1000).toFixed(1)} s` : 'no failover',
    errors > 0 && `${errors} failed`,
    twice > 0 && `${twice} twice`,
    lost > 0 && `**${lost} lost**`,
    late > 0 && `**${late} late**`,
    exits > 0 && '**exited**',
  ]
  return parts.filter((part) => part !== false).join(', ')
}

/** Returns a Markdown table for each system and recipe, with a row per client and a column per event. */
export function tablesOf(outcomes: readonly Outcome[]): string {
  const events = distinct(outcomes.map(({ event }) => event))
  const titleOf = ({ system, via }: Outcome) => `${system} with ${via}`
  const tables = distinct(outcomes.map(titleOf)).map((title) => {
    const own = outcomes.filter((one) => titleOf(one) === title)
    const rows = distinct(own.map(labelOf)).map((label) => [
      label,
      ...events.map((event) => cellOf(own.find((one) => labelOf(one) === label && one.event === event))),
    ])
    return tableOf([title, ...events], rows)
  })
  return tables.join('\n\n')
}

/** Returns a Markdown table with a row per scenario and recipe, followed by the notes of the scenarios. */
export function scenarioTableOf(trials: readonly Trial[]): string {
  if (trials.length === 0) return ''
  const rows = trials.flatMap(({ event, outcomes }) =>
    outcomes.map((outcome) => [event, `${labelOf(outcome)} with ${outcome.via}`, cellOf(outcome)]),
  )
  const noted = trials.filter(({ notes }) => notes.length > 0)
  const items = noted.map(({ event, notes }) => `- **${event}:** ${notes.join('\n  ')}`)
  return `${tableOf(['epaxos only', 'client', 'result'], rows)}\n\n${items.join('\n')}`.trim()
}
