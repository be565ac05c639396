import { EpaxosError, ErrorCode } from '../base/errors.ts'
import type { Engine } from './engine.ts'
import { engineWasm } from './generated/engine-wasm.ts'
import { checkReplicas } from './ranges.ts'
import { type EngineExports, engineImports, noMemory, WasmEngine } from './wasm.ts'

export interface EngineOptions {
  /** The number of replicas (rows), from 1 to 16. */
  readonly replicas: number
}

/** Compiled once per process. */
let compiled: Promise<WebAssembly.Module> | undefined

/**
 * Creates a WebAssembly engine. It works in Node, browsers and workers, and needs no file access. Every engine has its
 * own memory.
 *
 * @throws RangeError if the number of replicas is out of range
 * @throws EpaxosError with code `resources` if the memory cannot be allocated (each engine reserves about 10 GiB of
 *   address space), or `unsupported_platform` if this platform cannot compile the module
 */
export async function loadEngine(options: EngineOptions): Promise<Engine> {
  checkReplicas(options.replicas)
  compiled ??= compile()
  const module = await compiled
  return new WasmEngine(() => exportsOf(module), options.replicas, crypto.getRandomValues(new Uint32Array(2)))
}

async function compile(): Promise<WebAssembly.Module> {
  try {
    return await WebAssembly.compile(Uint8Array.from(atob(engineWasm), (character) => character.charCodeAt(0)))
  } catch (cause) {
    const why = `failed to compile the WebAssembly engine on this platform: ${(cause as Error).message}`
    throw new EpaxosError(ErrorCode.unsupportedPlatform, why, { cause })
  }
}

function exportsOf(module: WebAssembly.Module): EngineExports {
  try {
    return new WebAssembly.Instance(module, engineImports).exports as unknown as EngineExports
  } catch (cause) {
    throw noMemory((cause as Error).message, { cause })
  }
}
