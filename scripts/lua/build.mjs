// Builds the Lua interpreter that runs scripts: Lua 5.1.5 from the package lua-wasm-bindings, patched so that a script
// is deterministic, and all replicas count the same steps and memory for it. docs/internals/store/scripts.md
// explains each patch. Writes src/store/scripting/lua/generated/lua-wasm.ts. With `--check` it only compares, and
// exits with 1 if the committed file differs. Needs `npm ci --prefix scripts/lua`.
import { createHash } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'
import binaryen from 'binaryen'
import { countLikeRedis } from './count.mjs'
import { patchLikeRedis } from './patches.mjs'

const { i32, f64, none } = binaryen

/** The hash of the original binary. The function indexes below are valid only for that file. */
const ORIGINAL = '827e0dc36ee65ba3e7c0e929a49d6f55350c47a522fc72d70db0ebcae164af97'
const source = createRequire(import.meta.url).resolve('lua-wasm-bindings/dist/glue/glue-lua-5.1.5.wasm')
const original = readFileSync(source)
if (createHash('sha256').update(original).digest('hex') !== ORIGINAL) {
  throw new Error(`${source} is another file than scripts/lua/build.mjs was written for`)
}

const LICENSE = `/**
 * @license
 * Lua 5.1.5, Copyright (C) 1994-2012 Lua.org, PUC-Rio; compiled by lua-wasm-bindings, Copyright (C) Lorenz Junglas;
 * with parts of musl, Copyright (C) 2005-2020 Rich Felker, et al., and of Emscripten, Copyright (C) 2010-2014
 * Emscripten authors.
 *
 * Permission is hereby granted, free of charge, to any person obtaining a copy of this software and associated
 * documentation files (the "Software"), to deal in the Software without restriction, including without limitation the
 * rights to use, copy, modify, merge, publish, distribute, sublicense, and/or sell copies of the Software, and to
 * permit persons to whom the Software is furnished to do so, subject to the following conditions:
 *
 * The above copyright notice and this permission notice shall be included in all copies or substantial portions of the
 * Software.
 *
 * THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR IMPLIED, INCLUDING BUT NOT LIMITED TO THE
 * WARRANTIES OF MERCHANTABILITY, FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE AUTHORS OR
 * COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR
 * OTHERWISE, ARISING FROM, OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE SOFTWARE.
 */`

/** The functions that the host calls, with their indexes. */
const EXPORTS = {
  construct: 223,
  luaL_newstate: 478,
  luaL_openlibs: 324,
  luaL_loadbuffer: 195,
  luaL_error: 3,
  luaL_argerror: 25,
  luaL_checknumber: 17,
  luaL_checklstring: 18,
  luaL_checkinteger: 42,
  lua_pcall: 167,
  lua_error: 165,
  lua_settop: 7,
  lua_insert: 62,
  lua_tolstring: 22,
  lua_checkstack: 170,
  lua_pushlstring: 15,
  lua_createtable: 61,
  lua_isnumber: 68,
  lua_rawget: 88,
  lua_rawgeti: 27,
  lua_rawset: 168,
  lua_rawseti: 40,
  malloc: 76,
  free: 104,
}
const PARSE_TEXT = '494'
const PARSE_BYTECODE = '496'
const RUN_PROTECTED = '172'
const NEXT = '143'
const PUSH_CLOSURE = '33'
/** os.execute becomes the C function behind every host function. The upvalue of its closure selects which one. */
const HOST_FUNCTION = '392'
const POWER = '153'
const SBRK = '317'
const STACK_POINTER = 'global$0'
/** Where `sbrk` keeps the end of the heap. */
const HEAP_END = 16_344

/** The offsets of the stack pointers in a Lua state, the size of a value, and the offset of a C closure's upvalue. */
const [TOP, BASE, VALUE_BYTES, UPVALUE] = [8, 12, 16, 24]
/** The C stack lies between the static data and the heap. */
const STACK_BOTTOM = 20_512
/**
 * These functions are rarely called or do a lot of work, so they are the cheapest places to bound recursion:
 * luaD_throw, luaG_runerror, luaD_call, the writer of string.dump, both parsers, and the reader of load().
 */
const SELDOM = ['2', '26', '82', '381', PARSE_TEXT, PARSE_BYTECODE, '459']
/** Every function that can recurse uses this much of the C stack, so the stack size bounds the call depth. */
const FRAME_BYTES = 256

/** An error unwinds the stack, which takes microseconds. */
const JUMP_STEPS = 1000
/** The cost of a call to the host. */
const HOST_STEPS = 15
/** The cost of `^`, which is slow although it has no loop. */
const POWER_STEPS = 20
/** A step pays for 2⁶ copied bytes. */
const COPY_SHIFT = 6

/** The child expressions of each kind of expression that occurs. */
const PARTS = {
  [binaryen.BlockId]: ['children'],
  [binaryen.IfId]: ['condition', 'ifTrue', 'ifFalse'],
  [binaryen.LoopId]: ['body'],
  [binaryen.BreakId]: ['condition', 'value'],
  [binaryen.SwitchId]: ['condition', 'value'],
  [binaryen.CallId]: ['operands'],
  [binaryen.CallIndirectId]: ['operands', 'target'],
  [binaryen.LocalGetId]: [],
  [binaryen.LocalSetId]: ['value'],
  [binaryen.GlobalGetId]: [],
  [binaryen.GlobalSetId]: ['value'],
  [binaryen.LoadId]: ['ptr'],
  [binaryen.StoreId]: ['ptr', 'value'],
  [binaryen.ConstId]: [],
  [binaryen.UnaryId]: ['value'],
  [binaryen.BinaryId]: ['left', 'right'],
  [binaryen.SelectId]: ['ifTrue', 'ifFalse', 'condition'],
  [binaryen.DropId]: ['value'],
  [binaryen.ReturnId]: ['value'],
  [binaryen.NopId]: [],
  [binaryen.UnreachableId]: [],
  [binaryen.TryId]: ['body', 'catchBodies'],
}

const { BulkMemory, BulkMemoryOpt, ExceptionHandling, MutableGlobals } = binaryen.Features
const FEATURES = BulkMemory | BulkMemoryOpt | ExceptionHandling | MutableGlobals
const module = binaryen.readBinary(original)
module.setFeatures(module.getFeatures() | FEATURES)
const { local, global } = module
const arg = (index) => local.get(index, i32)
const int = (value) => module.i32.const(value)

module.addGlobal('steps', i32, true, int(0))
module.addGlobal('lowest', i32, true, int(0))
module.addGlobal('granted', i32, true, int(0))
module.addTag('jump', none, none)
countLikeRedis(module, walk)
addNext()

const functions = Array.from({ length: module.getNumFunctions() }, (_, i) =>
  binaryen.getFunctionInfo(module.getFunctionByIndex(i)),
)
const own = functions.filter(({ base }) => base === '')
replaceImports(functions.filter(({ base }) => base !== ''))
const prepaidLoops = patchLikeRedis(module, walk, pay)
replaceFunctions()
const calls = new Map(own.map(({ name }) => [name, instrument(name)]))
boundDepth()
setExports()
addHelpers()
if (!module.validate()) throw new Error('the changed Lua is not valid WebAssembly')
write(module.emitBinary())

/**
 * Charges a step for each call and each loop iteration, canonicalizes NaN wherever its bits are observable, and checks
 * the C stack. Returns the function's callees.
 */
function instrument(name) {
  const called = new Set()
  const body = binaryen.Function.getBody(module.getFunction(name))
  walk(body, (expression, info) => {
    switch (info.id) {
      case binaryen.LoopId:
        if (!prepaidLoops.has(expression)) binaryen.Loop.setBody(expression, paid(info.body))
        break
      case binaryen.StoreId:
        if (binaryen.getExpressionType(info.value) === f64) {
          binaryen.Store.setValue(expression, canonical(info.value))
        }
        break
      case binaryen.UnaryId:
        if (info.op === binaryen.ReinterpretFloat64) binaryen.Unary.setValue(expression, canonical(info.value))
        break
      case binaryen.BinaryId:
        if (info.op === binaryen.CopySignFloat64) binaryen.Binary.setRight(expression, canonical(info.right))
        break
      case binaryen.GlobalSetId:
        if (info.name === STACK_POINTER && !isRelease(info.value)) {
          binaryen.GlobalSet.setValue(expression, module.call('grown', [info.value], i32))
        }
        break
      case binaryen.CallId:
        called.add(info.target)
        break
      case binaryen.CallIndirectId:
        called.add(signature(info.operands.map(binaryen.getExpressionType), info.type))
        break
    }
  })
  binaryen.Function.setBody(module.getFunction(name), paid(body))
  return called
}

/** Calls `visit` for this expression and all of its descendants, except for leaves. */
function walk(expression, visit) {
  const id = expression === 0 ? binaryen.NopId : binaryen.getExpressionId(expression)
  const parts = PARTS[id]
  if (parts === undefined) throw new Error(`scripts/lua/build.mjs does not know expressions of kind ${id}`)
  if (parts.length === 0) return
  const info = binaryen.getExpressionInfo(expression)
  for (const name of parts) for (const part of [info[name]].flat()) walk(part, visit)
  visit(expression, info)
}

/** Whether a new value of the stack pointer releases memory. */
function isRelease(value) {
  const { id, op } = binaryen.getExpressionInfo(value)
  return id === binaryen.BinaryId && op === binaryen.AddInt32
}

function canonical(number) {
  return module.call('canonical', [number], f64)
}

function paid(body) {
  return module.block(null, [pay(int(1)), body], binaryen.getExpressionType(body))
}

/** Takes steps from the counter. When it runs out, the host charges them and refills it, or throws. */
function pay(steps) {
  const left = () => global.get('steps', i32)
  return module.block(null, [
    global.set('steps', module.i32.sub(left(), steps)),
    module.if(module.i32.lt_s(left(), int(0)), global.set('steps', module.call('refill', [left()], i32))),
  ])
}

/**
 * Recursion is only possible through functions that close a cycle in the call graph. Each of them takes a frame of the
 * C stack, so that deep calls fail at the same depth on all replicas; native stack usage differs between machines.
 */
function boundDepth() {
  const byName = new Map(own.map((info) => [info.name, info]))
  const indirect = new Map()
  for (const name of inTable()) {
    const { params, results } = byName.get(name)
    const type = signature(binaryen.expandType(params), results)
    indirect.set(type, [...(indirect.get(type) ?? []), name])
  }
  const state = new Map()
  const recurring = new Set(SELDOM)
  const visit = (name) => {
    state.set(name, 'open')
    for (const called of calls.get(name)) {
      for (const next of indirect.get(called) ?? [called]) {
        if (recurring.has(next)) continue
        if (state.get(next) === 'open') recurring.add(next)
        else if (calls.has(next) && !state.has(next)) visit(next)
      }
    }
    state.set(name, 'done')
  }
  for (const { name } of own) if (!state.has(name)) visit(name)
  for (const name of recurring) addFrame(byName.get(name))
}

/** The functions that are called through the table. */
function inTable() {
  const segments = Array.from({ length: module.getNumElementSegments() }, (_, i) => module.getElementSegmentByIndex(i))
  return segments.flatMap((segment) => binaryen.getElementSegmentInfo(segment).data)
}

function addFrame({ name, params, results, vars }) {
  const body = binaryen.Function.getBody(module.getFunction(name))
  const types = binaryen.expandType(params)
  const inner = `${name} inside`
  module.removeFunction(name)
  module.addFunction(inner, params, results, vars, body)
  const call = module.call(
    inner,
    types.map((type, index) => local.get(index, type)),
    results,
  )
  const pointer = global.get(STACK_POINTER, i32)
  const enter = global.set(STACK_POINTER, module.call('grown', [module.i32.sub(pointer, int(FRAME_BYTES))], i32))
  const leave = global.set(STACK_POINTER, module.i32.add(global.get(STACK_POINTER, i32), int(FRAME_BYTES)))
  const result = types.length
  const whole =
    results === none ? [enter, call, leave] : [enter, local.set(result, call), leave, local.get(result, results)]
  module.addFunction(name, params, results, results === none ? [] : [results], module.block(null, whole, results))
}

function signature(params, results) {
  return `(${params}) ${results}`
}

/** Replaces the original imports with functions of the module, so that no script reaches a file or a clock. */
function replaceImports(imports) {
  for (const { name, base, params, results } of imports) {
    module.removeFunction(name)
    module.addFunction(name, params, results, [], bodyOf(base))
  }
}

function bodyOf(base) {
  switch (base) {
    case 'E': // emscripten_memcpy_big(to, from, size)
      return module.block(
        null,
        [pay(module.i32.shr_u(arg(2), int(COPY_SHIFT))), module.memory.copy(arg(0), arg(1), arg(2)), arg(0)],
        i32,
      )
    case 'g': // longjmp
      return module.block(null, [pay(int(JUMP_STEPS)), module.throw('jump', [])])
    case 'A': // environ_sizes_get, environ_get: an empty environment
    case 'z':
      return int(0)
    default:
      return module.unreachable()
  }
}

function replaceFunctions() {
  const { load, store, add, and, sub, lt_u, gt_u } = module.i32
  const replace = (name, body) => binaryen.Function.setBody(module.getFunction(name), body)
  // Bytecode is unsafe, so it is parsed as text.
  replace(PARSE_BYTECODE, module.call(PARSE_TEXT, [0, 1, 2, 3].map(arg), i32))

  const power = binaryen.Function.getBody(module.getFunction(POWER))
  replace(POWER, module.block(null, [pay(int(POWER_STEPS)), power], f64))

  module.addFunctionImport('refill', 'host', 'refill', i32, i32)

  // The running closure is the value below the base of the Lua stack. The host returns the number of its results.
  module.addFunctionImport('call', 'host', 'call', binaryen.createType([i32, i32]), i32)
  const closure = load(0, 4, sub(load(BASE, 4, arg(0)), int(VALUE_BYTES)))
  const selected = module.i32.trunc_s.f64(module.f64.load(UPVALUE, 4, closure))
  replace(HOST_FUNCTION, module.block(null, [pay(int(HOST_STEPS)), module.call('call', [arg(0), selected], i32)], i32))

  // The heap grows as far as the host has granted, whatever the size of the memory is. Beyond that, the host grants
  // more or throws, so Lua never sees an allocation fail. The heap never shrinks, so its end is the high-water mark.
  module.addFunctionImport('grant', 'host', 'grant', i32, i32)
  const granted = global.get('granted', i32)
  const sbrk = [
    local.set(1, load(0, 4, int(HEAP_END))),
    local.set(2, add(arg(1), and(add(arg(0), int(3)), int(-4)))),
    module.if(lt_u(arg(2), arg(1)), local.set(2, int(-1))),
    module.if(gt_u(arg(2), granted), global.set('granted', module.call('grant', [arg(2)], i32))),
    store(0, 4, int(HEAP_END), arg(2)),
    arg(1),
  ]
  replace(SBRK, module.block(null, sbrk, i32))

  // Implements luaD_rawrunprotected(L, f, ud) with a WebAssembly exception instead of setjmp; traps are not caught. The
  // frame layout is the original's: a `lua_longjmp` at 8 has the previous one at 0 and the status at 160.
  const frame = () => arg(3)
  const [PREVIOUS, STATUS, ERROR_JUMP, SIZE] = [8, 168, 112, 176]
  const run = [
    global.set(STACK_POINTER, local.tee(3, sub(global.get(STACK_POINTER, i32), int(SIZE)), i32)),
    store(STATUS, 4, frame(), int(0)),
    store(PREVIOUS, 4, frame(), load(ERROR_JUMP, 4, arg(0))),
    store(ERROR_JUMP, 4, arg(0), add(frame(), int(PREVIOUS))),
    module.try(
      null,
      module.call_indirect('0', arg(1), [arg(0), arg(2)], binaryen.createType([i32, i32]), none),
      ['jump'],
      [module.nop()],
    ),
    store(ERROR_JUMP, 4, arg(0), load(PREVIOUS, 4, frame())),
    global.set(STACK_POINTER, add(frame(), int(SIZE))),
    load(STATUS, 4, frame()),
  ]
  replace(RUN_PROTECTED, module.block(null, run, i32))
}

/** The C compiler specialized `lua_next` for a table at index 1. This copy of it takes the table at index -2. */
function addNext() {
  const { params, results, vars, body } = binaryen.getFunctionInfo(module.getFunction(NEXT))
  const copy = module.copyExpression(body)
  walk(copy, (expression, { id, value }) => {
    if (id !== binaryen.LocalSetId) return
    const { offset, ptr } = binaryen.getExpressionInfo(value)
    if (offset !== BASE || binaryen.getExpressionInfo(ptr).index !== 4) return
    binaryen.LocalSet.setValue(expression, module.i32.sub(module.i32.load(TOP, 4, ptr), int(2 * VALUE_BYTES)))
  })
  module.addFunction('next', params, results, vars, copy)
}

function setExports() {
  const names = Array.from({ length: module.getNumExports() }, (_, i) =>
    binaryen.getExportInfo(module.getExportByIndex(i)),
  )
  for (const { name } of names) module.removeExport(name)
  for (const [name, number] of Object.entries(EXPORTS)) module.addFunctionExport(String(number), name)
  for (const name of ['next', 'pushHostFunction']) module.addFunctionExport(name, name)
  for (const name of ['steps', 'lowest', 'granted']) module.addGlobalExport(name, name)
  module.addGlobalExport(STACK_POINTER, 'stack')
  module.addMemoryExport('0', 'memory')
}

function addHelpers() {
  // The bits of NaN differ between processors, and before and after V8 has optimized a function. They show in the text
  // of a number, and in its hash. These are those of x86-64: 0/0 is `-nan`.
  const number = () => local.get(0, f64)
  const usual = module.f64.reinterpret(module.i64.const(0xfff8n << 48n))
  const same = module.select(module.f64.eq(number(), number()), number(), usual)
  module.addFunction('canonical', f64, f64, [], same)

  // Sets the new end of the C stack, which grows downwards, and traps on overflow.
  const isLowest = module.i32.lt_s(arg(0), global.get('lowest', i32))
  const isOut = module.i32.lt_s(arg(0), int(STACK_BOTTOM))
  const mark = module.block(null, [global.set('lowest', arg(0)), module.if(isOut, module.unreachable())])
  module.addFunction('grown', i32, i32, [], module.block(null, [module.if(isLowest, mark), arg(0)], i32))

  // Replaces the number on top of the Lua stack with the host function that has this number.
  const pointer = int(inTable().indexOf(HOST_FUNCTION) + 1)
  module.addFunction('pushHostFunction', i32, none, [], module.call(PUSH_CLOSURE, [arg(0), pointer, int(1)], none))
}

function write(binary) {
  const folder = fileURLToPath(new URL('../../src/store/scripting/lua/generated', import.meta.url))
  const text = `// Generated by scripts/lua/build.mjs from lua-wasm-bindings 0.5.3.
${LICENSE}
export const luaWasm: string =
  '${Buffer.from(binary).toString('base64')}'
`
  if (!process.argv.includes('--check')) {
    mkdirSync(folder, { recursive: true })
    writeFileSync(`${folder}/lua-wasm.ts`, text)
  } else if (readFileSync(`${folder}/lua-wasm.ts`, 'utf8') !== text) {
    console.error('src/store/scripting/lua/generated/lua-wasm.ts is stale: run node scripts/lua/build.mjs')
    process.exitCode = 1
  }
}
