import type { Mutant } from '../mutant.ts'

const REFERENCE = 'core/engine/reference.ts'

/**
 * Defects of the order of execution, and of exactly once (protocol.md §6). Those of the order are in
 * the reference engine.
 */
export const EXECUTION: readonly Mutant[] = [
  {
    name: 'only the highest of a prefix is a dependency',
    patches: [
      {
        file: REFERENCE,
        from: '      for (const other of unexecuted(state, upTo)) {\n',
        to: '      for (const other of unexecuted(state, upTo)) {\n        if (other.slot !== upTo) continue\n',
      },
    ],
    detector: { by: 'simulator', engine: 'reference' },
  },
  {
    name: 'an unknown member of a prefix blocks nothing',
    patches: [
      {
        file: REFERENCE,
        from: '      if (unknown <= upTo) missing.push({ row: r, slot: unknown })\n',
        to: '      if (unknown < 0) missing.push({ row: r, slot: unknown })\n',
      },
    ],
    detector: { by: 'simulator', engine: 'reference' },
  },
  {
    name: 'an uncommitted dependency blocks nothing',
    patches: [
      {
        file: REFERENCE,
        from: '        if (other.outcome === undefined) uncommitted.push(other)\n',
        to: '        if (other.outcome === undefined) continue\n',
      },
    ],
    detector: { by: 'simulator', engine: 'reference' },
  },
  {
    name: 'ties in a component by arrival',
    patches: [{ file: REFERENCE, from: 'members: members.sort(byInstance) }', to: 'members: members }' }],
    detector: { by: 'simulator', engine: 'reference' },
  },
  {
    name: 'components in arrival order, not dependencies first',
    patches: [
      {
        file: REFERENCE,
        from: '    leveled.sort((a, b) => a.level - b.level || byInstance(first(a.members), first(b.members)))\n',
        to: '    leveled.sort((a, b) => byInstance(first(a.members), first(b.members)))\n',
      },
    ],
    detector: { by: 'simulator', engine: 'reference' },
  },
  {
    name: 'a second Commit executes again',
    patches: [
      {
        file: 'core/protocol/commit.ts',
        from: ' with a different outcome`)\n    }\n    return\n',
        to: ' with a different outcome`)\n    }\n    return context.execute(instance, false)\n',
      },
      {
        file: 'consensus/execution/executor.ts',
        from: '    if (this.executed.has(row, slot)) return\n    this.#options.engine.commit(',
        to: '    this.#options.engine.commit(',
      },
      { file: REFERENCE, from: '    if (known?.outcome !== undefined) return\n', to: '' },
    ],
    detector: { by: 'simulator', engine: 'reference' },
  },
  {
    name: 'a no-op is executed as its batch',
    patches: [
      {
        file: 'core/protocol/core.ts',
        from: '    if (instance.command === CommandKind.noop) return null\n',
        to: '    if (instance.batch === null) return null\n',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/recovery.test.ts' },
  },
  {
    name: 'sessions know only the highest request, and their updates do not interfere',
    patches: [
      {
        file: 'consensus/execution/session.ts',
        from: '    if (number <= this.acknowledged) return Status.expired\n',
        to:
          '    if (number <= Math.max(this.acknowledged, this.highest)) return Status.expired\n' +
          '    this.highest = number\n',
      },
      {
        file: 'consensus/execution/session.ts',
        from: '  acknowledged = 0\n',
        to: '  acknowledged = 0\n  private highest = 0\n',
      },
      {
        file: 'consensus/execution/prepare-group.ts',
        from: '  keys.write(sessionKey, 0,',
        to: '  if (session.length < 0) keys.write(sessionKey, 0,',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'writes of one session do not interfere',
    patches: [
      {
        file: 'consensus/execution/prepare-group.ts',
        from: '  keys.write(sessionKey, 0,',
        to: '  if (session.length < 0) keys.write(sessionKey, 0,',
      },
    ],
    detector: { by: 'test', file: 'consensus/execution/groups.test.ts' },
  },
  {
    name: 'a request of a session that was executed is executed again',
    patches: [
      {
        file: 'consensus/execution/session.ts',
        from: '    if (found !== undefined && found !== NO_EFFECT) {\n',
        to: '    if (found !== undefined && number < 0) {\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a session discards results that were not acknowledged',
    patches: [
      {
        file: 'consensus/execution/batch-execution.ts',
        from: '    session.trim(acknowledged)\n    session.enter(',
        to: '    session.trim(first + index - 1)\n    session.enter(',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'the rest of a batch is dropped when its slice ends',
    patches: [
      {
        file: 'consensus/execution/batch-execution.ts',
        from: '    return this.#bytes.length === 0\n',
        to: '    return true\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a new order is begun before the last one has ended',
    patches: [
      {
        file: 'consensus/execution/executor.ts',
        from: '    if (this.#members === 0 && this.#at === this.#words) this.#takeOrder()\n',
        to: '    if (this.betweenComponents && this.#fresh) this.#takeOrder()\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'what a session keeps is built only at the replica that responds',
    patches: [
      {
        file: 'consensus/execution/batch-execution.ts',
        from: '    made.begin()\n',
        to: '    made.begin(this.#results === null ? -1 : Number.POSITIVE_INFINITY)\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'the opening of a session does not interfere with its updates',
    patches: [
      {
        file: 'consensus/execution/prepare-group.ts',
        from: 'reader.kind !== GroupKind.commands)) writeSessionKey',
        to: 'reader.kind === GroupKind.expire)) writeSessionKey',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a sweep does not interfere with the updates of sessions',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: 'Uint32Array.of(EVERYTHING)',
        to: 'Uint32Array.of(0)',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a single member ends a tick of the session clock',
    patches: [
      { file: 'consensus/execution/age.ts', from: '(bits(this.#claims) < majority)', to: '(bits(this.#claims) < 1)' },
    ],
    detector: { by: 'simulator', scenario: 'fastClock' },
  },
  {
    name: 'a tick is claimed when half of it is over',
    patches: [
      {
        file: 'consensus/node/clients/session-sweeper.ts',
        from: 'sessionTtlMs / TTL_TICKS',
        to: 'sessionTtlMs / TTL_TICKS / 2',
      },
    ],
    detector: { by: 'simulator', scenario: 'fastClock' },
  },
  {
    name: 'sessions expire after one tick',
    patches: [
      {
        file: 'consensus/execution/age.ts',
        from: 'this.#begins.length > TTL_TICKS ? (this.#begins[0] as number)',
        to: 'this.#begins.length > 2 ? (this.#begins[2] as number)',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'results are kept only at the replica that responded',
    patches: [
      {
        file: 'consensus/execution/batch-execution.ts',
        from: '    this.#record(session, result)\n',
        to: '    this.#record(session, this.#results === null ? NOTHING : result)\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a sweep closes sessions, and what they have executed is forgotten',
    patches: [
      {
        file: 'consensus/execution/sweep.ts',
        from: '      registry.expire(id)\n',
        to: '      registry.expire(id)\n      registry.reopen(id)\n',
      },
      {
        file: 'consensus/execution/sessions.ts',
        from: '  /** From now on no request of the session is applied. */\n',
        to: '  reopen(id: string): void {\n    this.#tombstones.delete(id)\n  }\n\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'a read does not wait for the writes before it',
    patches: [
      {
        file: 'core/engine/footprint.ts',
        from: '  take(): Footprint {\n',
        to: '  take(): Footprint {\n    this.#readWords = 0\n',
      },
    ],
    detector: { by: 'simulator' },
  },
  {
    name: 'hashing: a candidate for the hash key does not interfere with other commands',
    patches: [
      {
        file: 'consensus/node/clients/writes/proposals.ts',
        from: 'Uint32Array.of(EVERYTHING)',
        to: 'Uint32Array.of(commands[4] === GroupKind.hashKey ? 0 : EVERYTHING)',
      },
    ],
    detector: { by: 'simulator', variant: 'strings' },
  },
  {
    name: 'a group relies on a namespace that the group before it has read',
    patches: [
      {
        file: 'core/engine/footprint.ts',
        from: '    this.#namespaceAt = -1\n    return [',
        to: '    return [',
      },
    ],
    detector: { by: 'test', file: 'store/scripting/namespaces.test.ts' },
  },
]
