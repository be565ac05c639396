import { spawnSync } from 'node:child_process'
import { Command as Parser } from 'commander'
import { parserOf } from '../../../src/cli/base/command.ts'
import { type Environment, readSettings, variableName } from '../../../src/cli/base/settings.ts'
import { COMMANDS } from '../../../src/cli/program.ts'

/** Returns the command lines of a systemd unit. Throws if a line is not valid in a unit. */
export function commandsOfUnit(text: string): string[] {
  const lines = text.replaceAll('\\\n', '').split('\n')
  const strange = lines.filter((line) => line !== '' && !/^(#.*|\[(Unit|Service|Install)\]|[A-Z]\w+=.*)$/.test(line))
  if (strange.length > 0) throw new Error(`no line of a unit: ${strange[0]}`)
  return lines.flatMap((line) => /^ExecStart=\/usr\/bin\/env (.*)/.exec(line)?.[1] ?? [])
}

/** Lets a shell split the command line, and `epaxos` read its settings; resolves with them. Throws if it refuses. */
export async function settingsOf(line: string, env: Environment): Promise<Readonly<Record<string, unknown>>> {
  const script = `epaxos() { printf '%s\\0' "$@"; }; ${line}`
  const all = { PATH: process.env.PATH, ...env }
  const { stdout, stderr } = spawnSync('bash', ['--norc', '-c', script], { env: all, encoding: 'utf8' })
  const words = stdout.split('\0').slice(0, -1)
  if (stderr !== '' || words.length === 0) throw new Error(`no command line of epaxos: ${line}\n${stderr}`)
  const command = COMMANDS.find(({ name }) => name === words[0])
  if (command === undefined) throw new Error(`epaxos has no command ${words[0]}`)
  let settings = {}
  const known = new Set(COMMANDS.flatMap(({ flags }) => Object.keys(flags).map(variableName)))
  const parser = new Parser().addCommand(
    parserOf(command, async (given) => {
      const read = readSettings(command.flags, given(), env, known)
      if (read.warnings.length > 0) throw new Error(read.warnings.join())
      settings = read.settings
    }),
  )
  await parser.parseAsync(words, { from: 'user' })
  return settings
}
