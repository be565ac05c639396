import type { Patch } from '../../../support/patches.ts'
import type { Mutant, Variant } from '../mutant.ts'

function mutant(name: string, variant: Variant, ...patches: Patch[]): Mutant {
  return { name, patches, detector: { by: 'simulator', variant } }
}

/** Defects of the Redis port, the store and the client library, which the clients of the simulator detect. */
export const APPLICATIONS: readonly Mutant[] = [
  mutant('application: a MULTI continues after a command that lacks the time', 'no time', {
    file: 'store/commands/apply.ts',
    from: 'return !context.lacksTime',
    to: 'return true',
  }),
  mutant('application: EXEC relies on what its own replica has seen of the watched keys', 'transactions', {
    file: 'server/redis/commands/transactions.ts',
    from: '    ...(conditions.length > 0 && { conditions, watchId, failed: finish }),\n',
    to: '',
  }),
  mutant('application: a pop that is applied after its UNKNOWN reply is not put back', 'queues', {
    file: 'server/redis/connection/flight.ts',
    from: '? this.late :',
    to: '? null :',
  }),
  mutant('application: a pop is put back although its reply is sent', 'queues', {
    file: 'server/redis/connection/replies.ts',
    from: '    pipeline.beginReplies(flight)',
    to:
      "    if (response?.outcome === 'done') group.putBack(response.results, port.putBacks)\n" +
      '    pipeline.beginReplies(flight)',
  }),
  mutant('application: the reads of a pipeline take effect in any order', 'reads', {
    file: 'server/redis/planning/group.ts',
    from: "? 'log' : 'ordered'",
    to: "? 'log' : 'linearizable'",
  }),
  mutant('application: a write joins the group of a read-only script', 'writes', {
    file: 'server/redis/planning/group.ts',
    from: 'this.isRepeat || this.holdsWrites ||',
    to: 'this.isRepeat ||',
  }),
  mutant('application: a script misses a namespace', 'writes', {
    file: 'store/scripting/script-calls.ts',
    from: 'if (!this.#script.isWide) this',
    to: 'if (!this.#script.isWide && this.#script.namespaces.length === 0) this',
  }),
  mutant('application: a quorum read ignores the namespace of its key', 'reads', {
    file: 'consensus/node/clients/reads/reads.ts',
    from: '#count++] = keys.namespace\n',
    to: '#count++] = null\n',
  }),
  mutant('application: a Redis connection has several groups in flight without a stream', 'writes', {
    file: 'server/redis/connection/pipeline.ts',
    from: '      this.#isDraining = true\n      if (this.#flights.length > 0)',
    to: '      if (false)',
  }),
  mutant(
    'local read: a read overtakes a write of its connection',
    'local across regions',
    {
      file: 'server/redis/planning/group.ts',
      from: ' && !this.isLocal\n',
      to: '\n',
    },
    { file: 'server/redis/connection/pipeline.ts', from: 'if (isFirst ||', to: 'if (true ||' },
  ),
  mutant('local read: a linearizable read is local beside a local one', 'stale members', {
    file: 'server/redis/planning/group.ts',
    from: '(this.isLocal || this.commands.length === 0)',
    to: 'this.#reads && !this.holdsWrites',
  }),
  mutant('local read: a transaction is stale', 'stale members', {
    file: 'server/redis/planning/execute.ts',
    from: 'isPlainRead(command, plan, context)',
    to: '((plan.isExec && plan.reads) || isPlainRead(command, plan, context))',
  }),
  mutant('local read: a read after WATCH is stale', 'unnoticed cut', {
    file: 'server/redis/planning/execute.ts',
    from: ' && session.watched === null',
    to: '',
  }),
  mutant('local read: a replica that is not ready serves it', 'local', {
    file: 'consensus/node/clients/client-requests.ts',
    from: "isWatching ? 'linearizable' : consistency",
    to: "isWatching ? 'linearizable' : mode === 'local' ? 'stale' : consistency",
  }),
  mutant('local read: an expired key is visible', 'local', {
    file: 'consensus/node/clients/read-routes.ts',
    from: ' && !expiries.mayBeDue(group)',
    to: '',
  }),
  mutant('local read: no key expires without a majority', 'unnoticed cut', {
    file: 'consensus/node/clients/read-routes.ts',
    from: '!expiries.mayBeDue(group)',
    to: 'expiries.before(group) === null',
  }),
  mutant('local read: the state may have any age', 'unnoticed cut', {
    file: 'consensus/node/clients/read-routes.ts',
    from: 'this.#isWithin(MAX_LOCAL_AGE_MS)',
    to: 'true',
  }),
  mutant('mirror: a replica claims to have every earlier write', 'mirrors', {
    file: 'consensus/node/clients/watches/watches.ts',
    from: 'this.#isFreshFor(request) ? 0 : this.#member.freshness.ageMs',
    to: '0',
  }),
  mutant('bounded read: the age has no margin for a slow clock', 'bounded', {
    file: 'consensus/base/staleness.ts',
    from: 'const DRIFT = 0.101',
    to: 'const DRIFT = 0',
  }),
  mutant('bounded read: the age leaves out a suspension', 'bounded', {
    file: 'consensus/base/staleness.ts',
    from: 'return nowMs + suspendedMs',
    to: 'return nowMs',
  }),
  mutant('application: a change of a key wakes no blocked client', 'queues', {
    file: 'server/redis/blocking/waiting.ts',
    from: '      this.#changed.add(queue)\n',
    to: '',
  }),
  mutant('application: a published message stays at its replica', 'queues', {
    file: 'server/redis/server.ts',
    from: '    if (!this.#notices.publish(message, session.lastInstance)) return null\n',
    to: '',
  }),
  mutant('application: a notice is sent before the bootstrap is complete', 'writes', {
    file: 'consensus/node/notices/notice-exchange.ts',
    from: 'host?.incarnations.bootstrapped === true',
    to: 'host !== null',
  }),
  mutant('application: the library sends a write again without a session', 'writes', {
    file: 'client/connection/pipeline.ts',
    from: 'if (group.session !== null || group.entries.every(({ reads }) => reads))',
    to: 'if (!group.settled)',
  }),
  mutant('application: an aborted pop of the library drops its element', 'pops', {
    file: 'client/connection/pipeline.ts',
    from: 'if (mayHaveRun && entry.mode === POP) this.#limitWait(entry, signal)',
    to: 'if (mayHaveRun && entry.mode === POP && entry.reads) this.#limitWait(entry, signal)',
  }),
  mutant('application: a lease outlasts its key', 'leases', {
    file: 'client/leases/lease.ts',
    from: ' - EARLY_MS - ',
    to: ' + 5 * EARLY_MS - ',
  }),
  mutant('application: the next holder of a lock gets the same token', 'leases', {
    file: 'client/leases/lease.ts',
    from: '{ increment: keys.token }',
    to: '{ increment: keys.token, by: 0 }',
  }),
  mutant('application: a waiter whose chain of predecessors breaks is the first', 'waiters', {
    file: 'client/leases/waiter.ts',
    from: 'named || (await this.#findAhead(await this.#retrying(() => this.#list())))',
    to: 'named',
  }),
  {
    name: 'application: a holder hands over a lock that it has lost',
    patches: [{ file: 'client/leases/lease.ts', from: '        { key: keys.holder, equals: value },\n', to: '' }],
    detector: { by: 'test', file: 'client/lock-queue.slow.test.ts' },
  },
  mutant('application: a timer stays after it has fired', 'timers', {
    file: 'store/json/timer-table.ts',
    from: "if (action === 'fire') timers.remove(name, 0, name.length)",
    to: "if (action === 'fire') timers.find(name, 0, name.length)",
  }),
  mutant('application: a restore keeps the timers that the replica had', 'timers', {
    file: 'store/key-value/state.ts',
    from: '  state.timers.replaceWith(source.timers)\n',
    to: '',
  }),
  mutant('application: a jsonMachine stores only the first change of a call', 'json', {
    file: 'store/json/json-calls.ts',
    from: 'of effects.changes) store(',
    to: 'of effects.changes.slice(0, 1)) store(',
  }),
  {
    name: 'of many elements that are popped, the last one stays, and is popped again',
    patches: [
      {
        file: 'store/commands/lists/lists.ts',
        from: '  elements.splice(from, from + taken)\n',
        to: '  elements.splice(from, from + taken - (taken > 40 ? 1 : 0))\n',
      },
    ],
    detector: { by: 'simulator', variant: 'strings' },
  },
  {
    name: 'a step of SCAN trusts the cursor of any member',
    patches: [{ file: 'server/redis/commands/scans.ts', from: 'tag > 0 && tag === ownTag', to: 'tag > 0' }],
    detector: { by: 'test', file: 'server/redis/commands/scans.slow.test.ts' },
  },
]
