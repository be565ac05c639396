import type { Description } from '../../src/cli/base/command.ts'
import { clientFlags } from '../../src/cli/base/http.ts'
import { type Flag, type Flags, flagName, variableName, WITHOUT_VARIABLE } from '../../src/cli/base/settings.ts'
import { COMMANDS } from '../../src/cli/program.ts'
import { block, code, prose, table } from './markdown.ts'

const INTRODUCTION = `\`epaxos COMMAND --help\` prints the same texts. A setting comes from its flag, or else from its
environment variable (\`${variableName('secretFile')}\` for \`--secret-file\`), or else from the JSON file of
\`--config FILE\` (\`"secretFile"\`). \`--no-NAME\` turns a switch off. See also [the exit codes](../errors.md).
A command refuses a variable for these of its flags:
${WITHOUT_VARIABLE.map((name) => code(`--${flagName(name)}`)).join(', ')}.`

const SHARED: Flags = clientFlags

/** The paragraphs of the page on commands and flags. */
export function cliPage(): string[] {
  const commands = COMMANDS.filter(({ internal }) => internal !== true)
  return [
    '# Commands and flags',
    INTRODUCTION,
    table(
      ['command', 'purpose'],
      commands.map(({ name, summary }) => [`[${code(name)}](#epaxos-${name})`, prose(summary)]),
    ),
    '## Connection flags',
    flagTable(Object.entries(SHARED)),
    ...commands.flatMap(sectionOf),
  ]
}

function sectionOf({ name, alias, args = [], usage, summary, flags, notes, examples }: Description): string[] {
  const connects = Object.keys(SHARED).every((key) => key in flags)
  const own = Object.entries(flags).filter(([key, flag]) => !connects || flag !== SHARED[key])
  const sentences = [
    prose(summary),
    ...(alias === undefined ? [] : [`Its alias is ${code(alias)}.`]),
    ...(connects ? ['It takes the [connection flags](#connection-flags).'] : []),
  ]
  return [
    `## epaxos ${name}`,
    block(`epaxos ${name} ${usage ?? ['[options]', ...args].join(' ')}`),
    sentences.join(' '),
    own.length === 0 ? '' : flagTable(own),
    notes === undefined ? '' : block(notes),
    examples.length === 0 ? '' : block(examples.map(([line, does]) => `# ${does}\n${line}`).join('\n')),
  ]
}

function flagTable(flags: readonly (readonly [string, Flag<unknown>])[]): string {
  const rows = flags.map(([name, { placeholder, help, fallback, hidden }]) => [
    hidden ? `${code(variableName(name))} (no flag)` : code(`--${flagName(name)} ${placeholder}`.trim()),
    typeof fallback === 'boolean' ? (fallback ? 'on' : 'off') : code(String(fallback ?? '')),
    prose(help),
  ])
  return table(['flag', 'default', 'meaning'], rows)
}
