// The WebAssembly engine alone, without network or disk, checked against the TypeScript reference engine.
// In a clone: `npm run build && node examples/engine.mjs`.
import { deepStrictEqual } from 'node:assert/strict'
import { FootprintBuilder, loadEngine, ReferenceEngine } from 'epaxos/engine'

const REPLICAS = 3
const engines = [await loadEngine({ replicas: REPLICAS }), new ReferenceEngine(REPLICAS)]

/** Calls both engines and returns the result. Throws if their results differ. */
function onBoth(call) {
  const [result, expected] = engines.map(call)
  deepStrictEqual(result, expected)
  return result
}

/** Returns the footprint of a command that writes `key`. */
function writes(key) {
  const keys = new FootprintBuilder()
  keys.write(new TextEncoder().encode(key))
  return keys.take()
}

/** Executes what is executable. Returns the components in execution order, each as a list of `row.slot`. */
function execute() {
  // The engine returns `size, row, slot, row, slot, …` for each component.
  const flat = onBoth((engine) => [...engine.execute()])
  const components = []
  while (flat.length > 0) components.push(Array.from({ length: flat.shift() }, () => flat.splice(0, 2).join('.')))
  return components
}

function commit(row, slot, deps) {
  onBoth((engine) => engine.commit(row, slot, deps))
  const components = execute().map((members) => `{${members.join(', ')}}`)
  console.log(`commit ${row}.${slot} with [${deps}]: executes ${components.join(' ') || 'nothing'}`)
}

// Instance `row.slot` is the proposal number `slot` of replica `row`. Its dependencies are one slot per row.
for (const [row, key] of ['x', 'x', 'y'].entries()) {
  const deps = onBoth((engine) => engine.dependencies(row, 1, writes(key)))
  console.log(`${row}.1 writes ${key}: local dependencies [${deps}]`)
}

// Suppose that another replica received 1.1 before 0.1. Then they commit with dependencies on each other.
commit(0, 1, [0, 1, 0])
// 2.1 interferes with neither, so it does not wait.
commit(2, 1, [0, 0, 0])
// The cycle is a strongly connected component. Every replica executes its members in the same order.
commit(1, 1, [1, 0, 0])

// Random instances on five keys, committed in random order.
const pending = []
let executed = 0
for (let slot = 2; slot <= 101; slot++) {
  for (let row = 0; row < REPLICAS; row++) {
    const key = `key ${Math.floor(Math.random() * 5)}`
    const deps = onBoth((engine) => engine.dependencies(row, slot, writes(key)))
    pending.splice(Math.floor(Math.random() * (pending.length + 1)), 0, { row, slot, deps })
  }
}
for (const { row, slot, deps } of pending) {
  onBoth((engine) => engine.commit(row, slot, deps))
  executed += execute().flat().length
}
console.log(`both engines executed ${executed} random instances in the same order`)
