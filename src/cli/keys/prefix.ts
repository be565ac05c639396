import { shownText } from '../base/output.ts'
import { printError } from '../base/print-error.ts'

/**
 * Reports that a listing with a prefix is empty. Such a prefix is often a subcommand or a pattern of another tool.
 *
 * @param what names the listed things, such as `key`
 */
export function reportNoMatch(command: string, settings: object, what: string, prefix: string): void {
  if (prefix !== '') printError(`${command}: no ${what} starts with ${quoted(prefix)}${hintFor(prefix, settings)}`)
}

function hintFor(prefix: string, settings: object): string {
  const [start = ''] = prefix.split(/[*?[]/, 1)
  if (Object.hasOwn(settings, prefix)) return `; did you mean --${prefix}?`
  if (['list', 'ls', 'all'].includes(prefix) || start === '') return '; to list all, omit PREFIX'
  return start === prefix ? '' : `; PREFIX is not a pattern: did you mean ${quoted(start)}?`
}

function quoted(text: string): string {
  return `'${shownText(text, '')}'`
}
