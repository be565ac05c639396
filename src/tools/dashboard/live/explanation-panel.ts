import { PHASES } from '../../../consensus/trace/events.ts'
import { MARKS } from '../drawing/marks.ts'
import { type Explanation, explainAll, type InstanceTraces, reachText } from '../explanation.ts'
import { element, fillTable, the } from './elements.ts'
import { ask } from './stream.ts'

/** The panel that explains what happened to a write. */

/** Counts requests, so that only the response to the latest is shown. */
let asked = 0

export function clearExplanation(): void {
  asked++
  the('story').replaceChildren()
}

/**
 * Explains a selected instance, or the latest instances that touched a key.
 *
 * @param path the part of the URL after `/instances`
 */
export async function showExplanation(path: string, wanted: string): Promise<void> {
  const own = ++asked
  the('story').replaceChildren(element('h3', wanted), element('p', 'Querying the replicas…', 'soft'))
  let parts: HTMLElement[]
  try {
    const response = await ask(`/instances${path}`)
    const body = (await response.json()) as InstanceTraces
    const explanations = explainAll(body)
    parts = explanations.flatMap(partsOf)
    if (explanations.length === 0) parts.push(element('p', `This replica has no trace of a command for “${wanted}”.`))
    if (body.reach !== null) parts.push(element('p', reachText(body.reach), 'soft'))
    if (body.silent.length > 0) parts.push(element('p', `No response from replica ${body.silent}.`, 'soft'))
  } catch (error) {
    parts = [element('p', (error as Error).message, 'bad')]
  }
  if (own === asked) the('story').replaceChildren(...parts)
}

function partsOf({ title, sentences, replicas }: Explanation): HTMLElement[] {
  const parts = [element('h3', title), ...sentences.map((sentence) => element('p', sentence))]
  if (replicas.length === 0) return parts
  const phases = PHASES.filter((phase) => replicas.some(({ afterMs }) => afterMs[phase] !== undefined))
  const figure = (ms: number | undefined) => ({ figure: ms === undefined ? '' : ms.toFixed(1) })
  const table = element('table')
  const rows = phases.map((phase) => [
    MARKS.find((mark) => mark.phase === phase)?.label ?? phase,
    ...replicas.map(({ afterMs }) => figure(afterMs[phase])),
  ])
  fillTable(table, ['ms, at replica', ...replicas.map(({ replica }) => ({ figure: String(replica) }))], rows)
  const box = element('div', '', 'wide')
  box.append(table)
  return [...parts, box]
}
