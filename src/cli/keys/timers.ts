import type { Timer } from '../../client/index.ts'
import { CommandExit } from '../../server/outcomes.ts'
import { clientOf } from '../base/connect.ts'
import { reported } from '../base/http.ts'
import { shownText } from '../base/output.ts'
import { printError } from '../base/print-error.ts'
import { configurationError, type ParsedInput } from '../base/settings.ts'
import { wasAskedToStop } from '../base/stop.ts'
import type { timers } from '../definitions/client-commands.ts'
import { reportNoMatch } from './prefix.ts'

/** Lists or retries timers, or deletes one. Resolves with the exit code. */
export function runTimers(given: ParsedInput<typeof timers.flags>): Promise<number> {
  const { failed, retry, delete: name, json } = given.settings
  const [prefix = ''] = given.positionals
  if (name !== undefined && (prefix !== '' || failed || retry))
    throw configurationError('--delete names one timer, and excludes PREFIX, --failed and --retry')
  return reported(retry || name !== undefined, async () => {
    await using client = await clientOf(given)
    if (name !== undefined) return (await client.deleteTimer(name)) ? CommandExit.done : unmet('timer not found')
    let count = 0
    for await (const timer of client.timers({ prefix, ...((failed || retry) && { failed: true }) })) {
      if (wasAskedToStop()) break
      if (retry && !(await client.retryTimer(timer.name))) continue
      count++
      process.stdout.write(`${json ? JSON.stringify(timer) : lineOf(timer)}\n`)
    }
    if (count === 0) reportNoMatch('timers', given.settings, failed || retry ? 'failed timer' : 'timer', prefix)
    return retry && count === 0 ? unmet('no such timer has failed') : CommandExit.done
  })
}

function unmet(why: string): number {
  printError(`timers: ${why}`)
  return CommandExit.unmet
}

function lineOf({ name, atMs, command, args, error }: Timer): string {
  // A timer may be later than the last valid date.
  const time = atMs === 1 ? 'at once' : (new Date(atMs).toJSON() ?? `${atMs}`)
  const call = `${command}(${JSON.stringify(args).slice(1, -1)})`
  return [name, time, call, error === null ? 'pending' : `failed: ${error}`]
    .map((text) => shownText(text, ''))
    .join('\t')
}
