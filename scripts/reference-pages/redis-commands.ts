import { OLDEST_MEMBER_FORMAT } from '../../src/core/protocol/cluster-version.ts'
import { TABLE } from '../../src/server/redis/commands/index.ts'
import { REPORTED_FLAGS, type RedisCommand } from '../../src/server/redis/planning/call.ts'
import { BY_DESIGN } from '../../test/verify/simulator/cost/calls.ts'
import { code, prose, table } from './markdown.ts'

const INTRODUCTION = `These are all commands of the Redis port, with the flags that \`COMMAND\` reports. A command that
names a format is unknown until the cluster has been [upgraded](../upgrade.md) to it. One that **runs alone** does not
share the round trip of its pipeline: see [the differences from Redis](../redis-differences.md#pipelines).`

/** The paragraphs of the page on Redis commands. */
export function redisCommandsPage(): string[] {
  const groups = Map.groupBy(TABLE.commands, (command) => TABLE.groupOf(command))
  const sections = [...groups].flatMap(([group, commands]) => {
    const sorted = commands.flatMap(callable).toSorted((a, b) => (a.name < b.name ? -1 : 1))
    return [`## ${group}`, table(['command', 'effect', 'flags'], sorted.map(rowOf))]
  })
  return ['# Redis commands', INTRODUCTION, ...sections]
}

/** The subcommands except `HELP`, and the command itself unless it requires one. */
function callable(command: RedisCommand): RedisCommand[] {
  const subcommands = [...command.subcommands.values()].filter(({ name }) => !name.endsWith('|help'))
  return subcommands.length > 0 && command.arity === -2 ? subcommands : [command, ...subcommands]
}

function rowOf({ name, syntax, summary, flags, data }: RedisCommand): string[] {
  const since = data !== null && data.since > OLDEST_MEMBER_FORMAT ? ` Since format ${data.since}.` : ''
  return [
    code(`${name.replace('|', ' ').toUpperCase()} ${syntax}`.trim()),
    prose(summary) + since + (BY_DESIGN.has(name) ? ' **Runs alone.**' : ''),
    flags.filter((flag) => REPORTED_FLAGS.includes(flag)).join(' '),
  ]
}
