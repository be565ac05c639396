import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { CallQueue } from '../../../../src/consensus/node/call-queue.ts'
import { fromLatin1 } from '../../../../src/core/base/bytes.ts'
import { TABLE } from '../../../../src/server/redis/commands/index.ts'
import { LATEST_FORMAT } from '../../../../src/store/base/format.ts'
import { Arguments, ReplyError } from '../../../../src/store/commands/handler/arguments.ts'
import { type CommandDefinition, takes } from '../../../../src/store/commands/handler/definition.ts'
import type { BoundArguments } from '../../../../src/store/commands/handler/key-specs.ts'
import { dataCommand } from '../../../../src/store/encoding/data-command.ts'
import type { Site } from '../../../support/sites/sites.ts'
import { Failure } from '../applications/redis-client.ts'
import { Violation } from '../checks/violation.ts'
import type { Words } from './calls.ts'

export const CLIENT_KINDS = ['Redis', 'library', 'embedded', 'ordered embedded'] as const

export type ClientKind = (typeof CLIENT_KINDS)[number]

/** Issues the commands at once, and resolves when all have their results. Rejects if the replica refuses one. */
export type Send = (commands: readonly Words[]) => Promise<unknown>

/** A refusal is cheap, so it would hide the cost of its command. */
const NOT_SERVED = /^(UNKNOWN|LOADING|TRYAGAIN|OOM|NOSCRIPT|ERR internal)/

/** Connects a client. All but a Redis connection skip the commands that only the Redis port has. */
export async function connect(site: Site, kind: ClientKind): Promise<Send> {
  if (kind === 'Redis') {
    const connection = site.redis()
    return async (commands) => {
      for (const reply of await connection.pipeline(commands)) {
        if (reply instanceof Failure && NOT_SERVED.test(reply.text)) throw new Violation('Replies', reply.text)
      }
    }
  }
  const execute = kind === 'library' ? await library(site) : embedded(site, kind === 'ordered embedded')
  return (commands) => Promise.all(commands.flatMap((words) => storeCommand(words) ?? []).map(execute))
}

interface StoreCommand {
  readonly bytes: Uint8Array
  readonly reads: boolean
}

type Execute = (command: StoreCommand) => Promise<Uint8Array>

async function library(site: Site): Promise<Execute> {
  const db = await site.library()
  // The first write takes another round trip, to open the session.
  await db.delete('nothing')
  return ({ bytes, reads }) => db.execute(bytes, { reads })
}

/** Wires two queues as `LocalCalls` does, but on the virtual clock. */
function embedded({ runner: { requests, shared }, process }: Site, isOrdered: boolean): Execute {
  const replica = {
    notReady: null,
    read: requests.route.bind(requests),
    openStream: () => requests.openStream(),
    budget: shared.memoryBudget,
  }
  const options = { replica, clock: process, requestTimeoutMs: 5000, hasEnded: () => false }
  const logged = new CallQueue({ ...options, isOrdered })
  const unlogged = new CallQueue({ ...options, isOrdered: false })
  const read = { mode: 'linearizable', token: '' } as const
  return ({ bytes, reads }) =>
    reads ? unlogged.call(encodeGroup([bytes]), { read }) : logged.call(encodeGroup([bytes]))
}

/** Encodes a call of a data command; null as for {@link boundCall}. */
function storeCommand(words: Words): StoreCommand | null {
  const call = boundCall(words)
  if (call === null) return null
  const { data, bound } = call
  const { keys, args, isWide } = bound
  return { bytes: dataCommand(data.name, keys, args, 3, isWide), reads: !isWide && !data.changes(bound) }
}

/** Locates the keys in a call of a data command; null for any other command, or if they cannot be located. */
export function boundCall(words: Words): { readonly data: CommandDefinition; readonly bound: BoundArguments } | null {
  const all = words.map(fromLatin1)
  const command = TABLE.lookUp(all, LATEST_FORMAT)
  if (command?.data == null || !takes(command, all.length)) return null
  const { data, isSubcommand } = command
  try {
    return { data, bound: data.bind(new Arguments(data.name, all.slice(isSubcommand ? 1 : 0)), 0) }
  } catch (error) {
    if (error instanceof ReplyError) return null
    throw error
  }
}
