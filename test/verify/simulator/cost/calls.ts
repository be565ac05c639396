/** Sample calls of every command of the Redis port, and the commands that cost more than a round trip by design. */
import { createHash } from 'node:crypto'
import { callsOf } from '../../../../bench/meter/cases.ts'
import { typesFor } from '../../../../bench/meter/fixture.ts'
import { TABLE } from '../../../../src/server/redis/commands/index.ts'
import type { RedisCommand } from '../../../../src/server/redis/planning/call.ts'
import { type CommandDefinition, takes } from '../../../../src/store/commands/handler/definition.ts'

export type Words = readonly string[]

/** One use of a command, together with the commands that it needs around it. */
export interface Call {
  readonly name: string
  readonly commands: readonly Words[]
  /** The round trips that it may add to a pipeline of a Redis connection. */
  readonly extra: number
}

/**
 * The commands that a Redis connection does not overlap with others, and the round trips that each call may add. One is
 * for the earlier commands, and the rest are its own. docs/reference/redis-commands.md marks these commands.
 */
export const BY_DESIGN: ReadonlyMap<string, number> = new Map(
  Object.entries({
    // These change how later commands are handled, or report the effects of earlier ones.
    'hello reset info subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe': 1,
    // These may block, and then no later command may have run. The last two do so only with `BLOCK`.
    'blpop brpop blmpop blmove brpoplpush bzpopmin bzpopmax bzmpop xread xreadgroup': 2,
    // These take steps whose number depends on the keys. A search from a random position may wrap around.
    'scan keys dbsize flushdb': 2,
    randomkey: 3,
    // The transaction depends on what `WATCH` has read.
    watch: 2,
    // Only their replica learns whether they must be sent again, so later writes wait for their replies.
    'eval_ro evalsha_ro': 1,
    // These ask all replicas, and the farthest is up to three times as far as a majority.
    'client|list client|kill client|unblock': 4,
    'pubsub|channels pubsub|shardchannels pubsub|numsub pubsub|shardnumsub pubsub|numpat': 4,
  }).flatMap(([names, extra]) => names.split(' ').map((name) => [name, extra] as const)),
)

/** The comment makes it expensive to write the text to the journal with each call. */
const SCRIPT = `return(redis.call('strlen',KEYS[1]))--${'.'.repeat(2000)}`
const SHA = createHash('sha1').update(SCRIPT).digest('hex')

/** The port must predict the undeclared key of this script, whatever its argument, once it has seen one call. */
const TAGGED_SCRIPT = "return(redis.call('incr','user:{'..ARGV[1]..'}:visits'))"

/** The calls of the port's own commands that need arguments or other commands. `$` stands for the name. */
const SAMPLES: Readonly<Record<string, string>> = {
  'multi exec': 'multi; incr string:key; lpop list:key; exec',
  discard: 'multi; incr string:key; $',
  watch: '$ string:key; get string:key; multi; incr string:key; exec',
  eval: `$ ${TAGGED_SCRIPT} 0 ada; $ ${TAGGED_SCRIPT} 0 alan`,
  eval_ro: `$ ${SCRIPT} 1 string:key`,
  'evalsha evalsha_ro': `$ ${SHA} 1 string:key`,
  'script|load': `$ ${SCRIPT}`,
  'script|exists': `$ ${SHA}`,
  subscribe: '$ news; unsubscribe',
  psubscribe: '$ news; punsubscribe',
  ssubscribe: '$ news; sunsubscribe',
  'publish spublish': '$ weather rain',
  'echo client|setname config|get cluster|keyslot': '$ word',
  auth: '$ default password',
  select: '$ 1; incr string:key; $ 0',
  wait: '$ 1 0',
  'client|setinfo': '$ LIB-NAME word',
  'client|kill': '$ ADDR 10.0.0.1:1',
  // This ID belongs to replica 1.
  'client|unblock': '$ 1000999999999',
  'client|no-evict': '$ ON',
  'config|set': '$ slowlog-max-len 128',
  'command|info command|docs': '$ get',
  'command|getkeys': '$ get word',
  'sentinel|get-master-addr-by-name sentinel|master sentinel|ckquorum': '$ mymaster',
  'sentinel|sentinels sentinel|replicas sentinel|slaves': '$ mymaster',
}

/** The commands that add data of each type to the key `$`. */
const FILLS: Readonly<Record<string, string>> = {
  string: 'set $ 1',
  hyperloglog: 'pfadd $ 1 2',
  hash: 'hset $ 1 1 2 2',
  list: 'rpush $ 1 2 3 4',
  set: 'sadd $ 1 2 3 4',
  'sorted-set': 'zadd $ 1 1 2 2 3 3',
  stream: 'xadd $ 2-* 1 1; xgroup create $ group 0',
}

function parse(text: string, substitute = ''): Words[] {
  return text.split('; ').map((command) => command.replaceAll('$', substitute).split(' '))
}

/** Replaces all data with what the calls expect. */
export const SETUP: readonly Words[] = [
  ...parse(`flushall; eval ${SCRIPT} 1 string:key; eval ${TAGGED_SCRIPT} 0 grace`),
  ...Object.entries(FILLS).flatMap(([type, fill]) => [...parse(fill, `${type}:key`), ...parse(fill, `${type}:other`)]),
]

/** The calls of a data command follow from its syntax. One that could block finds data. */
function dataCalls(definition: CommandDefinition): Call[] {
  const { name, blocks } = definition
  return typesFor(definition).flatMap((type) =>
    callsOf(definition, { count: 4, lengths: [1] }).map((args) => {
      const words = [...name.split('|'), ...args.map((arg) => arg.replace(/^(key|other|new)$/, `${type}:$1`))]
      const fill = blocks === null ? [] : parse(FILLS[type] as string, `${type}:key`).slice(0, 1)
      const isPlain = blocks?.type === 'stream' && !args.includes('BLOCK')
      return { name, commands: [...fill, words], extra: isPlain ? 0 : (BY_DESIGN.get(name) ?? 0) }
    }),
  )
}

function portCall(command: RedisCommand): Call {
  const { name } = command
  const [, sample] = Object.entries(SAMPLES).find(([names]) => names.split(' ').includes(name)) ?? []
  if (sample === undefined && !takes(command, name.split('|').length)) {
    throw new Error(`no sample call of ${name}: add one to test/verify/simulator/cost/calls.ts`)
  }
  return { name, commands: parse(sample ?? '$', name.replace('|', ' ')), extra: BY_DESIGN.get(name) ?? 0 }
}

/** The calls of each command and subcommand, by name. Only `QUIT` is missing, because it ends a pipeline. */
export const CALLS: ReadonlyMap<string, readonly Call[]> = new Map(
  TABLE.commands
    .flatMap((command) => (command.subcommands.size === 0 ? command : [...command.subcommands.values()]))
    .filter(({ name }) => name !== 'quit')
    .map((command) => [command.name, command.data === null ? [portCall(command)] : dataCalls(command.data)]),
)
