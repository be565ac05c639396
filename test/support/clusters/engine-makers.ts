import type { Engine } from '../../../src/core/engine/engine.ts'
import { engineWasm } from '../../../src/core/engine/generated/engine-wasm.ts'
import { ReferenceEngine } from '../../../src/core/engine/reference.ts'
import { type EngineExports, engineImports, WasmEngine } from '../../../src/core/engine/wasm.ts'

export interface EngineMaker {
  readonly kind: 'wasm' | 'reference'
  /** Makes a new engine synchronously, because simulated clusters make many. */
  readonly make: (replicas: number) => Engine
}

const compiled = new WebAssembly.Module(Buffer.from(engineWasm, 'hex'))

export const referenceEngine: EngineMaker = { kind: 'reference', make: (replicas) => new ReferenceEngine(replicas) }

export const wasmEngine: EngineMaker = {
  kind: 'wasm',
  make: (replicas) =>
    new WasmEngine(
      () => new WebAssembly.Instance(compiled, engineImports).exports as unknown as EngineExports,
      replicas,
    ),
}

export const engineMakers: readonly EngineMaker[] = [wasmEngine, referenceEngine]
