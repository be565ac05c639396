import { setTimeout as pause } from 'node:timers/promises'
import { CommandError, ErrorCode } from '../../core/base/errors.ts'
import { CommandExit } from '../../server/outcomes.ts'
import { msText } from '../../tools/dashboard/explanation.ts'
import { type Health, HealthMeter, hotKeysOf } from '../../tools/dashboard/health.ts'
import { Model } from '../../tools/dashboard/model.ts'
import { StreamEventReader, unpack } from '../../tools/dashboard/wire.ts'
import { bodyOf, type Target, targetOf } from '../base/http.ts'
import { aligned, COLUMNS, cut, wrapped } from '../base/output.ts'
import { printError } from '../base/print-error.ts'
import type { ParsedInput } from '../base/settings.ts'
import type { top } from '../definitions/commands.ts'

/** The delay before reconnecting to the replica. */
const RETRY_MS = 1000

/** The number of instances per row that are searched for hot keys. */
const INSTANCES = 500

/** Moves the cursor to the top left corner and clears the screen. */
const HOME = '\x1b[H\x1b[J'

/** Resolves with the exit code; without `once`, a signal ends it (`main.ts`). */
export async function runTop(given: ParsedInput<typeof top.flags>): Promise<number> {
  const { once, json } = given.settings
  const target = targetOf(given)
  const isScreen = process.stdout.isTTY === true && !json && !once
  let wasReached = false
  for (;;) {
    try {
      for await (const health of healthOf(target)) {
        wasReached = true
        process.stdout.write(json ? `${JSON.stringify(health)}\n` : `${isScreen ? HOME : ''}${healthText(health)}`)
        if (once) return CommandExit.done
      }
    } catch (error) {
      if (!(error instanceof CommandError)) throw error
      printError(error.message)
      if (once || !wasReached) return CommandExit.refused
    }
    await pause(RETRY_MS)
  }
}

/** Yields once per second, starting with the second sample, since rates need two. Ends with a `CommandError`. */
async function* healthOf(target: Target): AsyncIterable<Health> {
  const meter = new HealthMeter()
  const events = new StreamEventReader()
  const decoder = new TextDecoder()
  let model: Model | null = null
  let isFirst = true
  for await (const { bytes } of bodyOf(target, '/events')) {
    for (const event of events.read(decoder.decode(bytes, { stream: true }))) {
      if ('instances' in event) {
        for (const packed of event.instances) model?.add(unpack(packed))
        continue
      }
      const rows = event.vitals.replicas[0]?.replicas.length ?? 0
      if (model?.rows !== rows) model = new Model({ rows, max: INSTANCES })
      const health = meter.take(event.vitals, hotKeysOf(model))
      if (!isFirst) yield health
      isFirst = false
    }
  }
  throw new CommandError(ErrorCode.unreachable, 'refused', `${target.url} closed the event stream`)
}

/** Longer states are truncated in the table; the list of slow things has the full text. */
const STATE_COLUMNS = 18

/** The health of a cluster in lines of at most 80 columns. */
export function healthText(health: Health): string {
  const up = health.replicas.filter(({ isUp }) => isUp).length
  const own = health.replicas.find(({ id }) => id === health.by)
  const head = ['id', 'state', 'commands/s', 'fast', 'disk write', 'lag', `RTT from ${health.by}`]
  const rows = health.replicas.map(({ id, state, commandsPerSecond, fastRatio, journalWriteMs, behind }) => [
    ...[String(id), cut(state, STATE_COLUMNS), figure(commandsPerSecond), percent(fastRatio)],
    ...[journalWriteMs === null ? '-' : msText(journalWriteMs), figure(behind)],
    own?.roundTripMs[id] ? msText(own.roundTripMs[id]) : '-',
  ])
  const { verdict } = health
  const slow = health.slow.length === 0 ? ['Nothing is slow.'] : health.slow
  return [
    ...wrapped(`${verdict.sentence} ${verdict.meaning}`),
    '',
    `${figure(health.commandsPerSecond)} commands/s, ${percent(health.fastRatio)} committed in one round trip, ` +
      `${up} of ${health.replicas.length} replicas up`,
    '',
    ...aligned([head, ...rows]).map((line) => cut(line, COLUMNS)),
    '',
    ...[...verdict.details, ...slow].flatMap(wrapped),
    '',
  ].join('\n')
}

function figure(value: number | null): string {
  return value === null ? '-' : Math.round(value).toLocaleString('en')
}

function percent(ratio: number | null): string {
  return ratio === null ? '-' : `${Math.round(100 * ratio)} %`
}
