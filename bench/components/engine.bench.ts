/**
 * Compares the engines on the same workload: `npm run bench -- engine`. Measures the time per key to compute
 * dependencies, the time per edge to order committed instances, and how both scale. All engines must return the same
 * results; otherwise the figures would compare different work. A last table times whole instances on the WebAssembly
 * engine: with keys as text, and in backlogs.
 */
import type { Engine } from '../../src/core/engine/engine.ts'
import { loadEngine, ReferenceEngine } from '../../src/core/engine/index.ts'
import { minMs } from '../harness/mean.ts'
import { type Run, runPart, type Step } from '../harness/part.ts'
import { type Row, round, type Tables } from '../harness/result.ts'
import { BACKLOGS, Instances, type InstancesCase, textKeys } from './engine-instances.ts'
import { Dependencies, type EngineCase, type EngineWork, Order, REPLICAS } from './engine-work.ts'
import { typedArrays } from './typed-arrays.ts'

/** The reference searches everything in every call: more instances, or more keys in them, would take it minutes. */
const MAX_FOR_REFERENCE = { instances: 1000, keys: 1e4 }

/** The JavaScript translation is slow until V8 has optimized it, which would overstate the gain from WebAssembly. */
const WARMUP_MS = 500

const sizes = [1e2, 1e3, 1e4, 1e5, 1e6]
const cases = {
  dependencies: [
    // Enough instances are in flight that the index holds most of the keys.
    ...sizes.map((keys) => ({ keysPerInstance: 300, keys, inFlight: Math.max(30, Math.ceil(keys / 300)) })),
    ...sizes.map((inFlight) => ({ keysPerInstance: 1, keys: 1e6, inFlight })),
  ],
  order: ([1, REPLICAS] as const).flatMap((component) =>
    sizes.map((inFlight) => ({ keysPerInstance: 3, keys: inFlight, inFlight, component })),
  ),
}

/** All engines run these cases of `--brief`. The reference's time grows with the number of instances in flight. */
const briefCases = [10, 100, 1000].map((inFlight) => ({ keysPerInstance: 3, keys: 10 * inFlight, inFlight }))

await runPart('engine', measure, [
  'Three replicas propose in turn, and write random keys. Times are the fastest samples of tinybench.',
  'JS (typed arrays) is the engine translated to JavaScript: its ratio is the gain from WebAssembly.',
  'The reference is a naive algorithm, written for clarity: its ratio mostly compares algorithms.',
  'The time per instance covers its keys as text, its dependencies, commit, execution and truncation.',
])

async function measure(run: Run): Promise<Tables> {
  const compared = await (run.brief ? measureRatios(run) : measureScaling(run))
  return { ...compared, instances: await measureInstances(run) }
}

async function measureInstances({ smoke, brief, steps }: Run): Promise<Row[]> {
  const backlogs = smoke ? [300] : brief ? [27_000] : [3000, 27_000, 270_000]
  const works: [string, InstancesCase][] = [
    ['one key', { declare: textKeys(1), backlog: 1, commits: 'in order' }],
    ['ten keys', { declare: textKeys(10), backlog: 1, commits: 'in order' }],
  ]
  for (const [name, declare] of Object.entries(BACKLOGS))
    for (const commits of ['in order', 'reversed'] as const)
      for (const backlog of backlogs) works.push([name, { declare, backlog, commits }])
  const rows: Row[] = []
  const measureCase = async (name: string, work: InstancesCase) => {
    const { ns } = timed(new Instances(await loadEngine({ replicas: REPLICAS }), work), { smoke, brief })
    rows.push({ case: name, backlog: work.backlog, commits: work.commits, nsPerInstance: round(ns) })
  }
  await steps(works.map(([name, work]) => ({ name, seconds: 1, run: () => measureCase(name, work) })))
  return rows
}

async function measureRatios({ smoke, brief }: Run): Promise<Tables> {
  const inJavaScript = await typedArrays(smoke)
  const rows: Row[] = []
  for (const [job, Work] of Object.entries({ 'dependencies, per key': Dependencies, 'order, per edge': Order })) {
    for (const work of briefCases) {
      const wasm = timed(new Work(await loadEngine({ replicas: REPLICAS }), work), { smoke, brief })
      const js = timed(new Work(inJavaScript(REPLICAS), work), { smoke, brief })
      const reference = timed(new Work(new ReferenceEngine(REPLICAS), work), { smoke, brief })
      if (js.hash !== wasm.hash || reference.hash !== wasm.hash) {
        throw new Error(`${job}, ${work.inFlight} in flight: the engines disagree`)
      }
      const times = { wasmNs: round(wasm.ns), jsNs: round(js.ns), referenceNs: round(reference.ns) }
      const ratios = { jsRatio: round(js.ns / wasm.ns, 2), referenceRatio: round(reference.ns / wasm.ns, 2) }
      rows.push({ job, inFlight: work.inFlight, ...times, ...ratios })
    }
  }
  return { engines: rows }
}

async function measureScaling({ smoke, steps }: Run): Promise<Tables> {
  const inJavaScript = await typedArrays(smoke)
  const engines: Readonly<Record<string, () => Promise<Engine> | Engine>> = {
    wasm: () => loadEngine({ replicas: REPLICAS }),
    'typed arrays': () => inJavaScript(REPLICAS),
    reference: () => new ReferenceEngine(REPLICAS),
  }
  const tables = { dependencies: [] as Row[], order: [] as Row[] }
  const planned: Step[] = []
  for (const job of ['dependencies', 'order'] as const) {
    const chosen = smoke ? cases[job].filter(({ inFlight, keys }) => inFlight <= 100 && keys <= 1e3) : cases[job]
    for (const work of chosen) {
      let expectedHash: number | null = null
      for (const [engine, make] of Object.entries(engines)) {
        if (engine === 'reference' && isTooLarge(work)) continue
        const name = [job, ...Object.entries(work).map(([what, count]) => `${what} ${count}`), engine].join(', ')
        const run = async () => {
          const subject = job === 'order' ? new Order(await make(), work) : new Dependencies(await make(), work)
          const { ns, hash } = timed(subject, { smoke })
          expectedHash ??= hash
          if (hash !== expectedHash) throw new Error(`${name}: results differ from those of the first engine`)
          tables[job].push(rowOf(job, engine, work, ns))
        }
        planned.push({ name, seconds: work.inFlight < 1e5 ? 1.1 : work.inFlight / 5e4, run })
      }
    }
  }
  await steps(planned)
  return tables
}

function isTooLarge({ inFlight, keysPerInstance }: EngineCase): boolean {
  return inFlight > MAX_FOR_REFERENCE.instances || inFlight * keysPerInstance > MAX_FOR_REFERENCE.keys
}

function rowOf(job: string, engine: string, work: EngineCase, ns: number): Row {
  return { engine, ...work, [job === 'order' ? 'nsPerEdge' : 'nsPerKey']: round(ns) }
}

/** Returns the minimum time per unit of the work, and the hash of the first results. */
function timed(work: EngineWork, size: { smoke: boolean; brief?: boolean }): { ns: number; hash: number } {
  let first: number | null = null
  const sample = () => {
    work.sample()
    first ??= work.hash
  }
  const hooks = { beforeEach: () => work.before?.(), afterEach: () => work.after?.() }
  const ms = minMs(sample, { ...size, ...hooks, warmupMs: WARMUP_MS })
  return { ns: (ms * 1e6) / work.unitsPerSample, hash: first ?? 0 }
}
