import { EpaxosError, ErrorCode } from '../base/errors.ts'
import type { Engine } from './engine.ts'
import { engineSection, engineWasm } from './generated/engine-wasm.ts'
import { checkReplicas } from './ranges.ts'
import { type EngineExports, engineImports, noMemory, WasmEngine } from './wasm.ts'

export interface EngineOptions {
  /** The number of replicas (rows), from 1 to 16. */
  readonly replicas: number
  /**
   * The `WebAssembly.Module` of `epaxos/engine.wasm`, for runtimes that refuse to compile bytes, such as Cloudflare
   * Workers. It must come from this release. By default, a copy that is embedded in the JavaScript is compiled.
   */
  readonly module?: object | undefined
}

/** Compiled once per process. */
let compiled: Promise<WebAssembly.Module> | undefined

/**
 * Creates a WebAssembly engine. It works in Node, browsers and workers, and needs no file access. Every engine has its
 * own memory.
 *
 * @throws RangeError if the number of replicas is out of range
 * @throws EpaxosError with code `resources` if the memory cannot be allocated (each engine reserves about 10 GiB of
 *   address space), `unsupported_platform` if this platform cannot or may not compile the module, or `configuration` if
 *   `module` is not the engine of this release
 */
export async function loadEngine(options: EngineOptions): Promise<Engine> {
  checkReplicas(options.replicas)
  const module = options.module === undefined ? await embeddedModule() : checkedModule(options.module)
  return new WasmEngine(() => exportsOf(module), options.replicas, crypto.getRandomValues(new Uint32Array(2)))
}

/** A module of another release could order commands differently, and is refused too. */
function checkedModule(module: unknown): WebAssembly.Module {
  const isModule = module instanceof WebAssembly.Module
  if (isModule && WebAssembly.Module.customSections(module, engineSection).length > 0) return module
  const got = isModule ? 'another module' : Object.prototype.toString.call(module).slice('[object '.length, -1)
  const rule = 'must be the WebAssembly.Module of epaxos/engine.wasm from this release'
  throw new EpaxosError(ErrorCode.configuration, `invalid module: ${rule}, got ${got}`)
}

function embeddedModule(): Promise<WebAssembly.Module> {
  compiled ??= compile()
  return compiled
}

async function compile(): Promise<WebAssembly.Module> {
  try {
    const byteAt = (_: unknown, at: number) => Number.parseInt(engineWasm.slice(2 * at, 2 * at + 2), 16)
    return await WebAssembly.compile(Uint8Array.from({ length: engineWasm.length / 2 }, byteAt))
  } catch (cause) {
    const why = `failed to compile the WebAssembly engine on this platform: ${(cause as Error).message}`
    const remedy =
      "if the runtime forbids compiling, allow 'wasm-unsafe-eval' in the Content-Security-Policy, " +
      'or import epaxos/engine.wasm and pass it to loadEngine as module'
    throw new EpaxosError(ErrorCode.unsupportedPlatform, `${why}; ${remedy}`, { cause })
  }
}

function exportsOf(module: WebAssembly.Module): EngineExports {
  try {
    // V8 gives the exports of each instance a shape of their own, so a new engine would deoptimize its callers.
    return { ...new WebAssembly.Instance(module, engineImports).exports } as unknown as EngineExports
  } catch (cause) {
    throw noMemory((cause as Error).message, { cause })
  }
}
