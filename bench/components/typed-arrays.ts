import asc from 'assemblyscript/asc'
import binaryen from 'binaryen'
import { type EngineExports, engineImports, WasmEngine } from '../../src/core/engine/wasm.ts'
import { ROOT } from '../harness/result.ts'

/** 1 GiB, which the system commits on demand. The memory must not grow: `WasmEngine` would not notice. */
const PAGES = 2 ** 14

/** JavaScript has neither of these features. */
const DISABLED = ['simd', 'nontrapping-f2i'].flatMap((feature) => ['--disable', feature])

/**
 * Translates the engine to JavaScript on typed arrays: the same algorithm without WebAssembly. Returns an engine
 * factory. With `quick` the compiler does not optimize.
 */
export async function typedArrays(quick: boolean): Promise<(replicas: number) => WasmEngine> {
  const files = new Map<string, string | Uint8Array>()
  const options = ['--initialMemory', String(PAGES), ...(quick ? ['--optimizeLevel', '0'] : [])]
  const args = ['--config', 'asconfig.json', '--baseDir', ROOT, ...DISABLED, ...options, '-o', 'engine.wasm']
  const { error, stderr } = await asc.main(args, { writeFile: (name, contents) => void files.set(name, contents) })
  if (error !== null) throw new Error(`the engine cannot be built for JavaScript: ${stderr.toString()}`)
  const module = binaryen.readBinary(files.get('engine.wasm') as Uint8Array)
  const { BulkMemory, BulkMemoryOpt, MutableGlobals, SignExt } = binaryen.Features
  module.setFeatures(BulkMemory | BulkMemoryOpt | MutableGlobals | SignExt)
  // The output is a module with one instance; only its instantiation function is used.
  const [functions] = module
    .emitAsmjs()
    .replace(/^import .*$/m, '')
    .split('\nvar retasmFunc') as [string]
  const instantiate = new Function('imports', `${functions}\nreturn asmFunc(imports)`) as (
    imports: WebAssembly.Imports,
  ) => EngineExports
  return (replicas) => new WasmEngine(() => instantiate(engineImports), replicas)
}
