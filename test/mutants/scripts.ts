import type { Mutant } from './mutant.ts'

const RESTORE = '    this.#memory.restore(snapshot, account)\n'

/** Defects by which a script would do different things at different replicas, or more than it may. */
export const SCRIPTS: readonly Mutant[] = [
  {
    name: 'a script finds the memory that the one before it left',
    patches: [
      {
        file: 'store/scripting/lua/interpreter.ts',
        from: RESTORE,
        to: `    if (account === meter && this.#compiled.size > 1) snapshot = this.#memory.capture()\n${RESTORE}`,
      },
    ],
    hunter: { by: 'test', file: 'store/scripting/lua/bound.test.ts' },
  },
  {
    name: 'a script is compiled in the memory that the one before it left',
    patches: [
      {
        file: 'store/scripting/lua/interpreter.ts',
        from: '#within(this.#ready,',
        to: '#within(this.#memory.capture(),',
      },
    ],
    hunter: { by: 'test', file: 'store/scripting/lua/bound.test.ts' },
  },
  {
    name: 'only a replica that has not cached a script is charged for compiling it',
    patches: [
      {
        file: 'store/scripting/lua/interpreter.ts',
        from: '#within(this.#ready, budget,',
        to: '#within(this.#ready, meter,',
      },
    ],
    hunter: { by: 'test', file: 'store/scripting/lua/bound.test.ts' },
  },
  {
    name: 'the heap of a script is charged only where its memory must grow',
    patches: [
      {
        file: 'store/scripting/lua/memory.ts',
        from: 'this.reserve(more)',
        to: 'if (end > this.bytes.length) this.reserve(more)',
      },
    ],
    hunter: { by: 'test', file: 'store/scripting/lua/bound.test.ts' },
  },
  {
    name: 'a memory that cannot grow aborts the script at one replica',
    patches: [
      {
        file: 'store/scripting/lua/interpreter.ts',
        from: '(error instanceof WebAssembly.RuntimeError)',
        to: '(error instanceof WebAssembly.RuntimeError || error instanceof RangeError)',
      },
    ],
    hunter: { by: 'test', file: 'store/scripting/lua/bound.test.ts' },
  },
  {
    name: 'a script may touch any key if it touches one of its own',
    patches: [
      {
        file: 'store/scripting/script-calls.ts',
        from: 'if (missing.length > 0) throw',
        to: 'if (missing.length > 0 && missing.length === keys.length) throw',
      },
    ],
    hunter: { by: 'test', file: 'server/redis/scripting/script-runner.slow.test.ts' },
  },
  {
    name: 'a script may touch a key of another namespace that has the hash of a declared key',
    patches: [{ file: 'store/scripting/script-calls.ts', from: ' && has(this.#read, namespace)', to: '' }],
    hunter: { by: 'test', file: 'store/scripting/namespaces.test.ts' },
  },
  {
    name: 'a group relies on a namespace that the group before it has read',
    patches: [
      {
        file: 'consensus/engine/footprint.ts',
        from: '    this.#namespaceAt = -1\n    return [',
        to: '    return [',
      },
    ],
    hunter: { by: 'test', file: 'store/scripting/namespaces.test.ts' },
  },
  {
    name: 'a script that is cut off keeps what it did',
    patches: [{ file: 'store/scripting/script.ts', from: 'return !isAborted', to: 'return true' }],
    hunter: { by: 'test', file: 'store/scripting/script.test.ts' },
  },
  {
    name: 'a script that declares keys may use a command on all keys',
    patches: [
      {
        file: 'store/scripting/script-calls.ts',
        from: '    if (isWide) throw new ScriptRefused(ResultOutcome.undeclared)\n',
        to: '',
      },
    ],
    hunter: { by: 'test', file: 'server/redis/scripting/script-runner.slow.test.ts' },
  },
  {
    name: 'a command on all keys interferes with them only if its client says so',
    patches: [{ file: 'store/commands/decoding.ts', from: ' || definition.keys.all !== null', to: '' }],
    hunter: { by: 'test', file: 'store/commands/command-table.test.ts' },
  },
  {
    name: 'a handler runs with fewer arguments than its definition needs',
    patches: [{ file: 'store/commands/decoding.ts', from: ' || !definition.accepts(keys.length, count)', to: '' }],
    hunter: { by: 'test', file: 'store/commands/command-table.test.ts' },
  },
  {
    name: 'a script writes a key that is too long',
    patches: [{ file: 'store/scripting/script-calls.ts', from: '    checkKeys(bound)\n', to: '' }],
    hunter: { by: 'test', file: 'store/commands/command-table.test.ts' },
  },
  {
    name: 'a command after a script that must run again overtakes it',
    patches: [
      {
        file: 'consensus/execution/batch-execution.ts',
        from: '    this.#halt = BY_MACHINE\n',
        to: '',
      },
    ],
    hunter: { by: 'test', file: 'store/scripting/script.test.ts' },
  },
  {
    name: 'a script without keys runs at one replica only',
    patches: [
      {
        file: 'store/commands/operations.ts',
        from: '  else if (declared.length === 0) keys.write(Buffer.from(String(script.seed)))\n',
        to: '',
      },
    ],
    hunter: { by: 'test', file: 'store/scripting/script.test.ts' },
  },
  {
    name: 'a TTL in a script is checked by the clock of the replica',
    patches: [{ file: 'store/commands/keys/ttls.ts', from: '? 0 : sentMs)', to: '? 0 : Date.now())' }],
    hunter: { by: 'test', file: 'server/redis/scripting/script-runner.slow.test.ts' },
  },
]
