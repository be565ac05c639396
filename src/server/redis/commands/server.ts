import { encodeGroup } from '../../../consensus/execution/groups.ts'
import { onlyResult } from '../../../consensus/execution/results.ts'
import { collectionCommand } from '../../../store/collection-command.ts'
import { timeOfStat } from '../../../store/command-results.ts'
import { statCommand } from '../../../store/commands.ts'
import { matches } from '../../../store/glob.ts'
import { sizesCommand } from '../../../store/queries.ts'
import { EVERYTHING, Role } from '../../../store/roles.ts'
import { type CommandGroup, RedisCall, type RedisCommand } from '../call.ts'
import { NO_TIME } from '../errors.ts'
import { infoOf } from '../info.ts'
import type { Args } from '../parser.ts'
import { OK, type Plan, RedisError, reading, refused, replying } from '../plan.ts'
import type { RespWriter } from '../reply.ts'
import { container, row, takes } from '../table.ts'
import { writeEncoded } from './collections.ts'
import { sizesOf } from './scans.ts'
import { changeSetting, settingsOf } from './settings.ts'

/** The errors for unsupported commands. */
const NO_MONITOR = 'ERR MONITOR is not supported: other replicas also accept commands. See INFO and GET /metrics'
const NO_SHUTDOWN = 'ERR SHUTDOWN is not supported: stop the replica process with SIGTERM'

export const SERVER: CommandGroup = {
  name: 'server',
  commands: [
    row('info [section …]', 'Returns information about this replica.', '', info),
    row('time', 'Returns the time that the replicas have agreed on.', 'fast', time),
    row('role', 'Returns master on every replica.', 'fast', role),
    row('wait numreplicas timeout', 'Returns at once: acknowledged writes are already on a majority.', '', wait),
    row('save', 'No-op: acknowledged writes are already on a majority.', 'no_multi', () => OK),
    row('bgsave [SCHEDULE]', 'No-op, like SAVE.', '', () => replying((out) => out.status('Background saving started'))),
    row('lastsave', 'Returns the current time.', 'fast', lastSave),
    row('monitor', 'Not supported.', '', () => refused(NO_MONITOR)),
    row('shutdown [NOSAVE | SAVE]', 'Not supported.', 'no_multi', () => refused(NO_SHUTDOWN)),
    container('config', 'Reads and changes Redis settings.', [
      row('get pattern [pattern …]', 'Returns the settings that match.', '', configGet),
      row('set name value [name value …]', 'Changes settings; only maxmemory has an effect.', '', configSet),
      row('resetstat', 'No-op.', '', () => OK),
      row('rewrite', 'No-op: there is no Redis configuration file.', '', () => OK),
    ]),
    container(
      'command',
      'Describes commands.',
      [
        row('count', 'Counts the commands.', '', (call) =>
          replying((out) => out.integer(call.port.table.commands.length)),
        ),
        row('list', 'Lists the command names.', '', (call) =>
          replying((out) => out.texts(call.port.table.commands.map(nameOf))),
        ),
        row('info [command …]', 'Returns arity, flags and key positions.', '', (call) => details(call, 1)),
        row('docs [command …]', 'Returns summaries and syntax.', '', docs),
        row('getkeys command argument [argument …]', 'Extracts the keys from a command.', '', getKeys),
      ],
      (call) => details(call, 1),
    ),
    container('memory', 'Reports memory usage.', [
      row('usage key [SAMPLES count]', 'Estimates the memory usage of a key in bytes.', 'readonly', memoryUsage),
    ]),
    container('function', 'Redis functions are not supported.', [
      row('flush [ASYNC | SYNC]', 'No-op.', '', () => OK),
      row('list', 'Returns an empty list.', '', () => replying((out) => out.array(0))),
    ]),
    container('slowlog', 'The slow log is always empty.', [
      row('get [count]', 'Returns an empty list.', '', () => replying((out) => out.array(0))),
      row('len', 'Returns 0.', '', () => replying((out) => out.integer(0))),
      row('reset', 'No-op.', '', () => OK),
    ]),
  ],
}

function memoryUsage(call: RedisCall): Plan {
  return reading([collectionCommand('memory', [call.key(1)], [], call.session.version)], 0, writeEncoded)
}

function lastSave({ port }: RedisCall): Plan {
  return replying((out) => out.integer(Math.floor(port.runtime.wall() / 1000)))
}

function info(call: RedisCall): Plan {
  const { port } = call
  const sections = call.args.slice(1).map((_, at) => call.text(at + 1).toLowerCase())
  const isLimited = !call.session.principal.roles.has(Role.read)
  let sizes: readonly number[] = []
  return {
    ...replying((out) => out.verbatim(infoOf(port, sections, sizes, isLimited))),
    isAlone: true,
    // INFO works on a replica that is not ready, because clients use it to check readiness.
    wait(done) {
      port.replica.read(encodeGroup([sizesCommand()]), 'stale', (response) => {
        if (response.outcome === 'done') sizes = sizesOf(onlyResult(response.results))
        done()
      })
    },
  }
}

/** Replies with the agreed time, which the result of every stat command includes. */
function time({ session }: RedisCall): Plan {
  // Use a key that the client may read; it need not exist.
  const key = session.principal.roles.grants[0]?.prefix ?? EVERYTHING
  return reading([statCommand(key.length === 0 ? 'time' : key)], 0, (out, [result]) => {
    const ms = result === undefined ? null : timeOfStat(result)
    if (ms === null) return out.error(NO_TIME)
    out.texts([String(Math.floor(ms / 1000)), String((ms % 1000) * 1000)])
  })
}

function role(): Plan {
  return replying((out) => {
    out.array(3)
    out.text('master')
    out.integer(0)
    out.array(0)
  })
}

/** Acknowledged writes are already on a majority, so `WAIT` replies at once with the size of a majority minus one. */
function wait(call: RedisCall): Plan {
  call.integer(1)
  if (call.integer(2, 'ERR timeout is not an integer or out of range') < 0n)
    throw new RedisError('ERR timeout is negative')
  return replying((out) => out.integer(Math.floor(call.port.replica.members().members.length / 2)))
}

function configGet(call: RedisCall): Plan {
  const patterns = call.args.slice(1).map((_, at) => Buffer.from(call.pattern(at + 1)))
  return replying((out) => {
    const found = [...settingsOf(call.port)].filter(([name]) =>
      patterns.some((pattern) => matches(pattern, Buffer.from(name), true)),
    )
    out.map(found.length)
    for (const [name, value] of found) {
      out.text(name)
      out.text(value)
    }
  })
}

function configSet(call: RedisCall): Plan {
  if (call.count % 2 === 0) throw new RedisError("ERR wrong number of arguments for 'config|set' command")
  const changes = call.args.slice(1).map((_, at) => call.text(at + 1))
  return replying((out) => {
    for (let at = 0; at < changes.length; at += 2) {
      changeSetting(call.port, changes[at] as string, changes[at + 1] as string)
    }
    out.ok()
  })
}

const nameOf = ({ name }: RedisCommand) => name

/** The commands named by the arguments from `first` on, with null for unknown names; all commands if none is named. */
function chosen(call: RedisCall, first: number): readonly (RedisCommand | null)[] {
  const { table } = call.port
  if (call.count <= first) return table.commands
  return call.args.slice(first).map((_, at) => table.named(call.text(at + first)) ?? null)
}

function details(call: RedisCall, first: number): Plan {
  const commands = chosen(call, first)
  return replying((out) => {
    out.array(commands.length)
    for (const command of commands) writeDetails(command, out)
  })
}

function writeDetails(command: RedisCommand | null, out: RespWriter): void {
  if (command === null) return out.nothing()
  const { name, arity, flags, keys, subcommands } = command
  out.array(10)
  out.text(name)
  out.integer(arity)
  out.set(flags.length)
  for (const flag of flags) out.status(flag)
  for (const key of keys) out.integer(key)
  // ACL categories, tips and key specifications are empty.
  for (let i = 0; i < 3; i++) out.set(0)
  out.array(subcommands.size)
  for (const subcommand of subcommands.values()) writeDetails(subcommand, out)
}

function docs(call: RedisCall): Plan {
  const commands = chosen(call, 1).filter((command) => command !== null)
  return replying((out) => {
    out.map(commands.length)
    for (const command of commands) writeDocs(command, call.port.table.groupOf(command), out)
  })
}

/** redis-cli shows this as its help. The arguments are one string, because no client needs their structure. */
function writeDocs({ name, summary, syntax, subcommands }: RedisCommand, group: string, out: RespWriter): void {
  out.text(name)
  const isContainer = subcommands.size > 0
  const hasArguments = syntax !== '' && !isContainer
  out.map(3 + (hasArguments ? 1 : 0) + (isContainer ? 1 : 0))
  for (const text of ['summary', summary, 'since', '1.0.0', 'group', group]) out.text(text)
  if (hasArguments) {
    out.text('arguments')
    out.array(1)
    out.map(2)
    for (const text of ['name', syntax, 'type', 'string']) out.text(text)
  }
  if (!isContainer) return
  out.text('subcommands')
  out.map(subcommands.size)
  for (const subcommand of subcommands.values()) writeDocs(subcommand, group, out)
}

/** The keys of a command: by `numkeys` for a script, otherwise by fixed positions. */
function keysIn({ syntax, keys: [first, end, step] }: RedisCommand, args: Args): Args {
  const countAt = syntax.split(' ').indexOf('numkeys') + 1
  const count = Number(args[countAt])
  if (countAt > 0) return count < args.length - countAt ? args.slice(countAt + 1, countAt + 1 + Math.max(count, 0)) : []
  if (first === 0) throw new RedisError('ERR The command has no key arguments')
  const last = end < 0 ? args.length + end : end
  return args.filter((_, at) => at >= first && at <= last && (at - first) % step === 0)
}

function getKeys(call: RedisCall): Plan {
  const args = call.args.slice(1)
  const command = call.port.table.find(args)
  if (!takes(command, args.length)) throw new RedisError('ERR Invalid number of arguments specified for command')
  const own = new RedisCall(command.name.includes('|') ? args.slice(1) : args, {
    ...call,
    isFirst: true,
    isQueued: true,
  })
  const found = command.keysAt?.(own).map((at) => own.bytes(at)) ?? keysIn(command, args)
  return replying((out) => {
    out.array(found.length)
    for (const key of found) out.bytes(key)
  })
}
