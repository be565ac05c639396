import { fileURLToPath } from 'node:url'
import { CommanderError, Command as Parser } from 'commander'
import { VERSION } from '../consensus/base/version.ts'
import { EpaxosError, ErrorCode } from '../core/base/errors.ts'
import { FORMAT_VERSION } from '../core/codec/primitives/limits.ts'
import { type CliCommand, command, parserOf, quiet, shielded, UsageError } from './base/command.ts'
import { Exit, exitCodeAfterOutput, watchOutput } from './base/output.ts'
import { printError } from './base/print-error.ts'
import {
  type Arguments,
  configurationError,
  isUnreadable,
  LOCK_TOKEN,
  readSettings,
  UNREADABLE,
  variableName,
} from './base/settings.ts'
import { wasAskedToStop } from './base/stop.ts'
import { members, runMembers } from './cluster/members.ts'
import { runUpgrade, upgrade } from './cluster/upgrade.ts'
import { runUsers, users } from './cluster/users.ts'
import { elect, lock, prompt, raiseTokens, timers, watch } from './definitions/client-commands.ts'
import * as commands from './definitions/commands.ts'
import { exporting, importing } from './definitions/migrate-commands.ts'
import { explain, runExplain } from './diagnostics/explain.ts'
import { runStatus, status } from './diagnostics/status.ts'
import { KEY_COMMANDS, keys } from './keys/keys.ts'

/** The subcommands, grouped as in the help. Modules beyond the HTTP client are loaded on demand. */
const GROUPS: Readonly<Record<string, readonly CliCommand[]>> = {
  'Keys:': [
    ...KEY_COMMANDS,
    keys,
    command(watch, async (given) => (await import('./keys/watch.ts')).runWatch(given)),
    command(timers, async (given) => (await import('./keys/timers.ts')).runTimers(given)),
    command(lock, async (given) => (await import('./keys/lock.ts')).runLock(given)),
    command(elect, async (given) => (await import('./keys/lock.ts')).runElect(given)),
    command(prompt, async (given) => {
      return (await import('./keys/prompt.ts')).runPrompt(given, { all: COMMANDS, quick: KEY_COMMANDS, run })
    }),
  ],
  'Cluster:': [
    command(commands.cluster, async (given) => (await import('./cluster/cluster.ts')).runCluster(given)),
    command(commands.replica, async (given) => (await import('./replica/run.ts')).runReplica(given)),
    command(members, runMembers),
    command(users, runUsers),
    command(commands.certs, async (given) => (await import('./cluster/certs.ts')).runCerts(given)),
    command(commands.backup, async (given) => (await import('./cluster/backup.ts')).runBackup(given)),
    command(commands.resume, async (given) => (await import('./cluster/backup.ts')).runResume(given)),
    command(commands.restore, async (given) => (await import('./cluster/restore.ts')).runRestore(given)),
    command(raiseTokens, async (given) => (await import('./cluster/raise-tokens.ts')).runRaiseTokens(given)),
    command(importing, async (given) => (await import('./migrate/run.ts')).runImport(given)),
    command(exporting, async (given) => (await import('./migrate/run.ts')).runExport(given)),
    command(upgrade, runUpgrade),
  ],
  'Diagnostics:': [
    command(status, runStatus),
    command(commands.top, async (given) => (await import('./diagnostics/top.ts')).runTop(given)),
    command(explain, runExplain),
    command(commands.inspect, async (given) => (await import('./diagnostics/inspect.ts')).runInspect(given)),
  ],
  'Tools:': [
    command(commands.plan, async (given) => (await import('./tools/plan.ts')).runPlan(given)),
    command(commands.playground, async (given) => (await import('./tools/playground.ts')).runPlayground(given)),
    command(commands.demo, async (given) => (await import('./tools/demo.ts')).runDemo(given.settings)),
    command(commands.demoReplica, async (given) => (await import('./tools/demo.ts')).runDemoReplica(given.settings)),
    command(commands.bench, async (given) => (await import('./bench/run.ts')).runBench(given)),
    command(commands.completion, async ({ positionals: [shell] }) => {
      return (await import('./tools/completion.ts')).runCompletion(shell, COMMANDS)
    }),
  ],
}

export const COMMANDS: readonly CliCommand[] = Object.values(GROUPS).flat()

const HELP = 'epaxos --help'

const AFTER_HELP = `
Run \`epaxos COMMAND --help\` for details of a command.

Documentation, in ${fileURLToPath(new URL('../../docs', import.meta.url))}:
  client.md           the client library, and the command line
  deploy.md           a cluster with TLS, settings, systemd, containers and proxies
  kubernetes.md       the Helm chart
  limits.md           sizing, and all limits
  monitoring.md       metrics, logs and health checks
  troubleshooting.md  symptoms and remedies
  upgrade.md          rolling upgrade and rollback
  members.md          adding, replacing and removing replicas
  security.md         the secret, TLS, users and roles
  backup.md           backup and restore
  errors.md           error codes
  http.md             the HTTP API
  consistency.md      read consistency, sessions, and unknown outcomes
  embed.md            running a replica in your own process`

/** Runs the command line; resolves with the exit code. */
export async function main(args: readonly string[]): Promise<number> {
  watchOutput()
  const isAlone = args.length === 0 && process.stdin.isTTY && process.stdout.isTTY
  const code = await exitCodeAfterOutput(await run(isAlone ? [prompt.name] : args))
  // A command that was asked to stop has already cleaned up; anything still in progress is abandoned.
  if (wasAskedToStop()) process.exit(code)
  return code
}

async function run(args: readonly string[]): Promise<number> {
  let code: number = Exit.done
  const one = COMMANDS.find(({ name }) => name === args[0])
  const program = programOf(one === undefined ? GROUPS : { '': [one] }, async (command, given) => {
    code = await runCommand(command, given)
  })
  try {
    if (args.length === 0) throw new UsageError(`no command\n\n${program.helpInformation().trimEnd()}`, HELP)
    if (args[0] === '--version' && args.length > 1) throw new UsageError('too many arguments', HELP)
    await program.parseAsync(shielded(args), { from: 'user' })
    return code
  } catch (error) {
    // The help or the version was printed.
    if (error instanceof CommanderError) return Exit.done
    if (!(error instanceof UsageError)) throw error
    printError(`${error.message}\n(see ${error.help})`)
    return Exit.usage
  }
}

function programOf(groups: typeof GROUPS, run: (command: CliCommand, given: () => Arguments) => Promise<void>): Parser {
  const program = quiet(new Parser('epaxos'), HELP)
    .usage('COMMAND [options]')
    .description('Leaderless consensus (EPaxos) and a Redis-compatible store: every replica accepts reads and writes.')
    .version(`${VERSION} (format ${FORMAT_VERSION})`, '--version', 'print the version')
    .helpOption('-h, --help', 'print this help')
    .helpCommand(false)
    .enablePositionalOptions()
    // The arguments of a command are in its own help.
    .configureHelp({ subcommandTerm: (command) => [command.name(), ...command.aliases()].join(', ') })
  for (const [group, commands] of Object.entries(groups)) {
    program.commandsGroup(group)
    for (const command of commands) {
      program.addCommand(
        parserOf(command, (given) => run(command, given)),
        { hidden: command.internal === true },
      )
    }
  }
  return program.addCommand(helpCommand(program)).addHelpText('after', AFTER_HELP)
}

/** `epaxos help`, and `epaxos help COMMAND`. */
function helpCommand(program: Parser): Parser {
  const parser = quiet(new Parser('help'), HELP)
    .summary('Prints this help, or that of a command.')
    .argument('[COMMAND]')
  return parser.action((word: string | undefined) => {
    const command = word === undefined ? program : program.commands.find((one) => one.name() === word)
    if (command === undefined) throw new UsageError(`unknown command ${word}`, HELP)
    command.help()
  })
}

async function runCommand(command: CliCommand, args: () => Arguments): Promise<number> {
  try {
    const given = readSettings(command.flags, args(), process.env, variables())
    checkPositionals(command.args ?? [], given.positionals)
    if (command.logs !== true) for (const warning of given.warnings) printError(warning)
    return await command.run(given)
  } catch (error) {
    if (!(error instanceof EpaxosError) || error.code !== ErrorCode.configuration) throw error
    throw new UsageError(error.message, `epaxos ${command.name} --help`)
  }
}

/** Throws an `EpaxosError` with code `configuration`. Commander has checked that none is missing. */
function checkPositionals(names: readonly string[], positionals: readonly string[]): void {
  const isOpen = names.at(-1)?.includes('...') === true
  // The extra argument is not shown, because it may be a password.
  if (positionals.length > names.length && !isOpen) {
    const hint = positionals.some((text) => /^\w+:\/\/|:\d+$/.test(text)) ? '; put commas between addresses' : ''
    const expected = names.join(' ') || 'none'
    throw configurationError(`too many arguments: expected ${expected}, got ${positionals.length}${hint}`)
  }
  // Node.js replaces bytes that are not UTF-8 by U+FFFD, which would make two different keys equal.
  const at = positionals.findIndex(isUnreadable)
  if (at >= 0)
    throw configurationError(`argument ${at + 1} (${(names[at] ?? names.at(-1))?.slice(1, -1)}) ${UNREADABLE}`)
}

/** The variables of all commands, because one environment serves them all, and what `epaxos lock` adds to it. */
function variables(): Set<string> {
  const all = COMMANDS.filter(({ internal }) => internal !== true)
  return new Set([LOCK_TOKEN, ...all.flatMap(({ flags }) => Object.keys(flags).map(variableName))])
}
