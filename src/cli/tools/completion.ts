import type { CliCommand } from '../base/command.ts'
import { configurationError, flagName } from '../base/settings.ts'
import { SHELLS } from '../definitions/commands.ts'

/** Completions for a value: one of these words, a file name, or anything. */
type Values = readonly string[] | 'file' | 'any'

interface FlagWords {
  /** Without the two dashes. */
  readonly flag: string
  readonly help: string
  /** Names the value in the help; empty for a boolean flag. */
  readonly placeholder: string
  readonly repeatable?: boolean
}

/** The completions for one subcommand. */
type CommandWords = ReturnType<typeof wordsOf>[number]

/** Flags of every command. */
const COMMON: readonly FlagWords[] = [
  { flag: 'config', help: 'JSON file with any of these settings, keyed by name', placeholder: 'FILE' },
  { flag: 'help', help: 'print the help', placeholder: '' },
]

const SCRIPTS = { bash: bashScript, zsh: zshScript, fish: fishScript }

/** Resolves with the exit code. Rejects with an `EpaxosError` with code `configuration` if the shell is unknown. */
export async function runCompletion(name: string | undefined, commands: readonly CliCommand[]): Promise<number> {
  const shell = SHELLS.find((one) => one === name)
  if (shell === undefined) throw configurationError(`invalid shell: must be one of ${SHELLS.join(', ')}, got ${name}`)
  process.stdout.write(SCRIPTS[shell](wordsOf(commands)))
  return 0
}

/** The words of all commands that the help lists, and of `help` itself. */
function wordsOf(commands: readonly CliCommand[]) {
  const listed = commands.filter(({ internal }) => internal !== true)
  const words = listed.map(({ name, summary, flags, args = [] }) => {
    const shown = Object.entries(flags).filter(([, { hidden }]) => !hidden)
    const own = shown.map(([key, { help, placeholder, repeatable, fallback }]): FlagWords => {
      // A flag that is on by default is offered only in its `--no-` form.
      if (fallback === true) return { flag: `no-${flagName(key)}`, help: `turns off: ${help}`, placeholder }
      return { flag: flagName(key), help, placeholder, repeatable }
    })
    return { name, summary, flags: [...own, ...COMMON], args: args.map((arg) => valuesOf(arg.slice(1, -1))) }
  })
  const names = listed.map(({ name }) => name)
  return [...words, { name: 'help', summary: 'Prints the help, or that of a command.', flags: [], args: [names] }]
}

/** A placeholder either lists the allowed values (`fsync|memory`) or names a kind of value (`FILE`). */
function valuesOf(placeholder: string): Values {
  if (/^[a-z\d-]+(\|[a-z\d-]+)+$/.test(placeholder)) return placeholder.split('|')
  return /^(DIR|FILE)(\||$)/.test(placeholder) ? 'file' : 'any'
}

/** Renders the completions for a value: the snippet for its kind, or `ofWords` applied to its choices. */
function offered(values: Values, kinds: { file: string; any: string }, ofWords: (words: string) => string): string {
  return typeof values === 'string' ? kinds[values] : ofWords(values.join(' '))
}

/** A script for bash, which splits `--flag=value` into three words. */
function bashScript(commands: readonly CommandWords[]): string {
  const names = commands.map(({ name }) => name).join(' ')
  return `# Completion of epaxos for bash: source <(epaxos completion bash)
_epaxos() {
  local word=\${COMP_WORDS[COMP_CWORD]} before=\${COMP_WORDS[COMP_CWORD - 1]} words='' files=''
  if [[ $word == '=' ]]; then word=''; elif [[ $before == '=' ]]; then before=\${COMP_WORDS[COMP_CWORD - 2]}; fi
  ((COMP_CWORD == 1)) || before="\${COMP_WORDS[1]} $before"
  case $before in
${commands.map(bashCases).join('')}    epaxos | */epaxos) words='${names} --help --version' ;;
  esac
  COMPREPLY=($(compgen -W "$words" -- "$word"))
  [[ -z $files ]] || compopt -o default
}
complete -F _epaxos epaxos
`
}

function bashCases({ name, flags, args }: CommandWords): string {
  /** Flags with the same values share a case. */
  const patterns = new Map<string, string[]>()
  for (const { flag, placeholder } of flags) {
    if (placeholder === '') continue
    const offer = offered(valuesOf(placeholder), { any: '', file: ' files=yes' }, (words) => ` words='${words}'`)
    patterns.set(offer, [...(patterns.get(offer) ?? []), `'${name} --${flag}'`])
  }
  const cases = [...patterns].map(([offer, all]) => `    ${all.join(' | ')})${offer} ;;\n`)
  const words = args.flatMap((values) => (typeof values === 'string' ? [] : values)).join(' ')
  const files = args.includes('file') ? ' files=yes' : ''
  // A tab shows the flags where there is nothing else to show, or after a dash.
  const others = words + files === '' ? '' : `      [[ $word == -* ]] || words='${words}'${files}\n`
  const allFlags = flags.map(({ flag }) => `--${flag}`).join(' ')
  return `${cases.join('')}    '${name} '*)\n      words='${allFlags}'\n${others}      ;;\n`
}

/** A script for zsh: to be sourced after `compinit`, or as a file `_epaxos` in `$fpath`. */
function zshScript(commands: readonly CommandWords[]): string {
  const quoted = (text: string) => `'${text.replaceAll("'", String.raw`'\''`)}'`
  // In what `_arguments` and `_describe` read, colons and brackets have a meaning.
  const escaped = (text: string) => text.replaceAll(/[\\:[\]]/g, String.raw`\$&`)
  const actionOf = (values: Values) => offered(values, { any: ' ', file: '_files' }, (words) => `(${words})`)
  const flagOf = ({ flag, help, placeholder, repeatable }: FlagWords) => {
    const [sign, value] =
      placeholder === '' ? ['', ''] : ['=', `:${escaped(placeholder)}:${actionOf(valuesOf(placeholder))}`]
    return quoted(`${repeatable ? '*' : ''}--${flag}${sign}[${escaped(help)}]${value}`)
  }
  const caseOf = ({ name, flags, args }: CommandWords) => {
    const words = [...flags.map(flagOf), ...args.map((values) => quoted(`:argument:${actionOf(values)}`))]
    return `    ${name})\n      _arguments ${words.join(' \\\n        ')} ;;\n`
  }
  return `#compdef epaxos
# Completion of epaxos for zsh: source <(epaxos completion zsh)
_epaxos() {
  local -a commands=(
    ${commands.map(({ name, summary }) => quoted(`${name}:${escaped(summary)}`)).join('\n    ')}
  )
  if ((CURRENT == 2)); then
    _describe command commands
    return
  fi
  shift words
  ((CURRENT--))
  case $words[1] in
${commands.map(caseOf).join('')}  esac
}
if [[ $funcstack[1] == _epaxos ]]; then _epaxos "$@"; else compdef _epaxos epaxos; fi
`
}

function fishScript(commands: readonly CommandWords[]): string {
  const quoted = (text: string) => `'${text.replaceAll(/[\\']/g, String.raw`\$&`)}'`
  const flagOf = ({ flag, help, placeholder }: FlagWords) => {
    const values = offered(valuesOf(placeholder), { any: ' -x', file: ' -r -F' }, (words) => ` -x -a ${quoted(words)}`)
    return `-l ${flag} -d ${quoted(help)}${placeholder === '' ? '' : values}`
  }
  const linesOf = ({ name, summary, flags, args }: CommandWords) => {
    const offers = args.map((values) => offered(values, { any: '', file: '-F' }, (words) => `-a ${quoted(words)}`))
    const after = [...flags.map(flagOf), ...offers.filter((offer) => offer !== '')]
    return [
      `complete -c epaxos -n __fish_use_subcommand -a ${name} -d ${quoted(summary)}`,
      ...after.map((words) => `complete -c epaxos -n '__fish_seen_subcommand_from ${name}' ${words}`),
    ]
  }
  return [
    '# Completion of epaxos for fish: epaxos completion fish > ~/.config/fish/completions/epaxos.fish',
    'complete -c epaxos -f',
    ...commands.flatMap(linesOf),
    '',
  ].join('\n')
}
