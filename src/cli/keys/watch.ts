import type { Change } from '../../consensus/execution/watch.ts'
import { changeJson } from '../../server/http/json.ts'
import { clientOf } from '../base/connect.ts'
import { reported } from '../base/http.ts'
import { Exit, shownText } from '../base/output.ts'
import { printError } from '../base/print-error.ts'
import type { ParsedInput } from '../base/settings.ts'
import type { watch } from '../definitions/client-commands.ts'

/** Prints what changes; a signal ends it (`main.ts`). */
export function runWatch(given: ParsedInput<typeof watch.flags>): Promise<number> {
  const { present, json } = given.settings
  if (given.positionals[0]?.endsWith('*')) printError('watch: PREFIX is not a pattern, so the keys must contain its *')
  return reported(false, async () => {
    const client = await clientOf(given)
    try {
      let isFirst = true
      for await (const { changes } of client.watch(given.positionals[0], { present }).batches()) {
        // No change is missed after the first response.
        if (isFirst && process.stderr.isTTY) printError('watch: watching for changes; press Ctrl-C to stop')
        isFirst = false
        const lines = changes.map((change) => (json ? `${JSON.stringify(changeJson(change))}\n` : lineOf(change)))
        process.stdout.write(lines.join(''))
      }
      return Exit.failed
    } finally {
      await client.close()
    }
  })
}

/** Formats a change as a line; returns an empty string for events that are not shown. */
function lineOf(change: Change): string {
  if (change.type === 'current') return ''
  if (change.type === 'compacted') return 'missed\tall existing keys follow\n'
  const { put, put64, value, value64, delete: gone, delete64 } = changeJson(change) as Record<string, string>
  const shown = change.omitted ? `(${change.keyType})` : shownText(value, value64)
  if (change.type === 'put') return `put\t${shownText(put, put64)}\t${shown}\n`
  return `${change.expired ? 'expired' : 'delete'}\t${shownText(gone, delete64)}\n`
}
