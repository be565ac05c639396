import { msText } from '../explanation.ts'
import type { ShownFollower } from '../followers.ts'
import type { Health } from '../health.ts'
import { bytesText } from '../units.ts'
import { type Cell, element, fillTable, the } from './elements.ts'

/** Shows the metrics of the cluster and of each replica, and what is slow. */
export function showHealth({ replicas, commandsPerSecond, fastRatio, memory, slow }: Health): void {
  const metrics = [
    ['commands per second', figure(commandsPerSecond)],
    ['fast path (one round trip)', percent(fastRatio)],
  ]
  const pairs = metrics.map(([name, value]) => {
    const pair = element('div')
    pair.append(element('dt', name), element('dd', value))
    return pair
  })
  the('metrics').replaceChildren(...pairs)
  showSlow(slow.length === 0 ? ['None detected.'] : slow)
  showReplicas(replicas)
  showMemory(memory)
}

function showMemory(memory: Health['memory']): void {
  the('memory').hidden = memory === null
  if (memory === null) return
  const { usedBytes, limitBytes } = memory
  // Rounding down reserves 100 % for a cluster that is full.
  const share = Math.floor((100 * usedBytes) / limitBytes)
  the('memory-text').textContent = `Memory: ${bytesText(usedBytes)} of ${bytesText(limitBytes)} (${share} %)`
  the<HTMLMeterElement>('memory-meter').value = share
}

/** Replaces the list only when more than its numbers changed, because screen readers announce replacements. */
function showSlow(sentences: readonly string[]): void {
  const list = the('slow')
  const shown = sentences.join(' ').replaceAll(/\d+/g, '')
  if (list.dataset.shown === shown) {
    for (const [i, item] of [...list.children].entries()) item.textContent = sentences[i] as string
  } else list.replaceChildren(...sentences.map((sentence) => element('li', sentence)))
  list.dataset.shown = shown
}

function showReplicas(replicas: Health['replicas']): void {
  const head = ['replica', 'state', 'commands/s', 'fast path', 'disk write', 'lag']
  const peers = replicas.map(({ id }) => `RTT to ${id}`)
  const rows = replicas.map((replica): Cell[] => [
    String(replica.id),
    replica.state,
    ...[figure(replica.commandsPerSecond), percent(replica.fastRatio)].map(asFigure),
    ...[roundedMs(replica.journalWriteMs), figure(replica.behind)].map(asFigure),
    // 0 stands for a round trip that is not known.
    ...replicas.map(({ id }) => asFigure(roundedMs(replica.roundTripMs[id] || null))),
  ])
  fillTable(the('replicas'), [...head.slice(0, 2), ...[...head.slice(2), ...peers].map(asFigure)], rows)
}

export function showFollowers(followers: readonly ShownFollower[]): void {
  the('followers').hidden = followers.length === 0
  const rows = followers.map(({ name, source, ageMs, missing }): Cell[] => [
    name,
    source === null ? '–' : `replica ${source}`,
    asFigure(missing ?? (ageMs === null ? 'loading' : msText(ageMs))),
  ])
  fillTable(the('followers'), ['follower', 'follows', asFigure('lag')], rows)
}

const asFigure = (text: string): Cell => ({ figure: text })

function figure(value: number | null): string {
  return value === null ? '–' : Math.round(value).toLocaleString('en')
}

function percent(ratio: number | null): string {
  return ratio === null ? '–' : `${Math.round(100 * ratio)} %`
}

function roundedMs(ms: number | null): string {
  return ms === null ? '–' : msText(ms)
}
