#!/usr/bin/env bash
# Expected: After one thread grows a shared WebAssembly memory and signals that with `Atomics`, other threads see the
#   new length in `memory.buffer`.
# Actual: Once in several hundred times, `memory.buffer` briefly keeps its old length. Writes beyond it are silently
#   dropped, and reads return undefined. V8 notifies other threads by an interrupt, and does not wait for them.
# Versions: Node 24.16.0; 20, 22 and 26 behave the same.
# Impact: Threads that exchange data through a growing memory occasionally lose a record under load.
# Workaround: Call `memory.grow(0)` in the reading thread, or allocate the full size at the start.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
micromamba create --yes --quiet --prefix ./node --channel conda-forge nodejs=24.16.0 >install.log
cat >try.mjs <<'JS'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'

const PAGE = 65_536
const TIMES = 20_000
const [READY, GROWN] = [0, 1]

/** Counts how often the last byte of the memory is not writable after the other thread has signalled the growth. */
function write({ memory, signals, asksFirst }) {
  let lost = 0
  for (let pages = 2; pages <= TIMES; pages++) {
    Atomics.store(signals, READY, pages)
    while (Atomics.load(signals, GROWN) < pages);
    if (asksFirst) memory.grow(0)
    const bytes = new Uint8Array(memory.buffer)
    const last = pages * PAGE - 1
    bytes[last] = 7
    if (bytes[last] !== 7) lost++
  }
  return lost
}

async function lost(asksFirst) {
  const memory = new WebAssembly.Memory({ initial: 1, maximum: TIMES, shared: true })
  const signals = new Int32Array(new SharedArrayBuffer(8))
  const worker = new Worker(new URL(import.meta.url), { workerData: { memory, signals, asksFirst } })
  const result = new Promise((resolve) => worker.once('message', resolve))
  for (let pages = 2; pages <= TIMES; pages++) {
    while (Atomics.load(signals, READY) < pages);
    memory.grow(1)
    Atomics.store(signals, GROWN, pages)
  }
  return result
}

if (isMainThread) {
  const [plain, asked] = [await lost(false), await lost(true)]
  console.log(`Node ${process.version}, ${TIMES} bytes written to a memory that grew: ${plain} vanished`)
  console.log(`with grow(0) before: ${asked}`)
  process.exitCode = plain > 0 && asked === 0 ? 0 : 1
} else parentPort.postMessage(write(workerData))
JS
./node/bin/node try.mjs
