// Makes the compiled Lua metered and deterministic. Steps are counted in the interpreter, its library and its garbage
// collector alike, so nothing in the module runs without paying.
import binaryen from 'binaryen'

const { i32, f32, f64, none } = binaryen

const STACK_POINTER = '__stack_pointer'
/** A function that calls no other may use this much below the stack pointer, without moving it. */
const RED_ZONE_BYTES = 128
/** Every function that can recurse uses this much of the C stack, so the stack size bounds the call depth. */
const FRAME_BYTES = 256
/** The time of an error grows with the frames that it unwinds, so it pays for their part of the C stack. */
const UNWOUND_BYTES_PER_STEP = 2
/** These functions are rarely called or do a lot of work, so they are the cheapest places to bound recursion. */
const SELDOM = ['luaD_throw', 'luaG_runerror', 'luaD_call', 'luaY_parser', 'writer', 'generic_reader']

/** Intel processors take up to 100 ns for a subnormal result, and for a subnormal operand of these operations. */
const SUBNORMAL_STEPS = 12
const MIN_NORMAL = 2 ** -1022
const SLOW_OPERATIONS = {
  [binaryen.BinaryId]: [binaryen.MulFloat64, binaryen.DivFloat64],
  [binaryen.UnaryId]: [binaryen.SqrtFloat64],
}

/** The child expressions of each kind of expression that may occur. All of them take constant time. */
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
  [binaryen.ThrowId]: [],
  [binaryen.TryId]: ['body', 'catchBodies'],
}

const { BulkMemory, BulkMemoryOpt, ExceptionHandling, MutableGlobals, NontrappingFPToInt, SignExt } = binaryen.Features

let module
const arg = (index) => module.local.get(index, i32)
const int = (value) => module.i32.const(value)
const stackPointer = () => module.global.get(STACK_POINTER, i32)

/** Returns the instrumented binary, and a function that gives the address of an exported symbol. */
export function instrument(compiled) {
  module = binaryen.readBinary(compiled)
  module.setFeatures(BulkMemory | BulkMemoryOpt | ExceptionHandling | MutableGlobals | NontrappingFPToInt | SignExt)
  defineExceptions()
  const own = functions().filter(({ base }) => base === '')
  boundDepth(own, new Map(own.map(({ name }) => [name, meter(name)])))
  defineHelpers()
  if (!module.validate()) throw new Error('the instrumented Lua is not valid WebAssembly')
  // This inlines the helpers, and keeps the names of the functions for profiles and stack traces.
  binaryen.setDebugInfo(true)
  binaryen.setAlwaysInlineMaxSize(28)
  binaryen.setOneCallerInlineMaxSize(0)
  binaryen.setPassArgument('no-inline', 'unusual')
  module.runPasses(['strip-producers', 'no-inline', 'inlining'])
  module.optimize()
  return { binary: module.emitBinary(), addressOf }
}

function functions() {
  return Array.from({ length: module.getNumFunctions() }, (_, at) =>
    binaryen.getFunctionInfo(module.getFunctionByIndex(at)),
  )
}

function addressOf(symbol) {
  const { value } = binaryen.getExportInfo(module.getExport(symbol))
  return binaryen.getExpressionInfo(binaryen.getGlobalInfo(module.getGlobal(value)).init).value
}

/** Replaces an import with a function of the module. */
function define(name, body, vars = []) {
  const { params, results } = binaryen.getFunctionInfo(module.getFunction(name))
  module.removeFunction(name)
  module.addFunction(name, params, results, vars, body)
}

/** Lua's errors have a tag of their own, so it catches neither a trap nor an exception of the host. */
function defineExceptions() {
  module.addTag('error', none, none)
  define('wasm_throw', module.throw('error', []))
  const run = module.call_indirect('0', arg(0), [arg(1), arg(2)], binaryen.createType([i32, i32]), none)
  const unwound = module.i32.div_u(module.i32.sub(arg(3), stackPointer()), int(UNWOUND_BYTES_PER_STEP))
  const recover = module.block(null, [
    module.call('wasm_pay', [unwound], none),
    module.global.set(STACK_POINTER, arg(3)),
  ])
  const caught = module.try(null, run, ['error'], [recover])
  define('wasm_try', module.block(null, [module.local.set(3, stackPointer()), caught]), [i32])
}

/**
 * Charges a step for each call and each loop iteration, canonicalizes each NaN that is computed, and checks the C
 * stack. Returns the function's callees.
 */
function meter(name) {
  const called = new Set()
  const body = rewrite(binaryen.Function.getBody(module.getFunction(name)), (expression, info) => {
    if (info.id === binaryen.LoopId) binaryen.Loop.setBody(expression, paid(info.body))
    if (info.id === binaryen.CallId) called.add(info.target)
    if (info.id === binaryen.CallIndirectId)
      called.add(signature(info.operands.map(binaryen.getExpressionType), info.type))
    if (info.id === binaryen.GlobalSetId && !isRelease(info.value)) return growStack(info.value)
    if (SLOW_OPERATIONS[info.id]?.includes(info.op)) {
      for (const part of PARTS[info.id]) binaryen.Expression(expression)[part] = checked(info[part])
    }
    return mayCreateNan(info) ? checked(expression) : expression
  })
  binaryen.Function.setBody(module.getFunction(name), paid(body))
  return called
}

/** Replaces each descendant of an expression, and then the expression, with what `visit` returns for it. */
function rewrite(expression, visit) {
  const id = binaryen.getExpressionId(expression)
  if (id === binaryen.NopId || id === binaryen.UnreachableId) return expression
  if (PARTS[id] === undefined) throw new Error(`expressions of kind ${id} cannot be metered`)
  const node = binaryen.Expression(expression)
  for (const name of PARTS[id]) {
    const part = node[name]
    if (part !== 0) node[name] = Array.isArray(part) ? part.map((each) => rewrite(each, visit)) : rewrite(part, visit)
  }
  return visit(expression, binaryen.getExpressionInfo(expression))
}

/** Loads, stores and casts keep their bits: the compiler may use them to copy a Lua value that holds a pointer. */
function mayCreateNan({ id, type, value }) {
  if (type !== f64 && type !== f32) return false
  if (id === binaryen.ConstId) return Number.isNaN(value)
  return id === binaryen.BinaryId || (id === binaryen.UnaryId && [f32, f64].includes(binaryen.getExpressionType(value)))
}

/** Canonicalizes a NaN, and charges for a subnormal number. */
function checked(number) {
  const { id, type, target, value } = binaryen.getExpressionInfo(number)
  if (target === 'checked' || (id === binaryen.ConstId && Math.abs(value) >= MIN_NORMAL)) return number
  return module.call(type === f64 ? 'checked' : 'canonical_f32', [number], type)
}

/** Whether a new value of the stack pointer releases memory. */
function isRelease(value) {
  const { id, op, right } = binaryen.getExpressionInfo(value)
  if (id !== binaryen.BinaryId || op !== binaryen.AddInt32) return false
  return binaryen.getExpressionId(right) === binaryen.ConstId && binaryen.getExpressionInfo(right).value > 0
}

function growStack(pointer) {
  return module.global.set(STACK_POINTER, module.call('grown', [pointer], i32))
}

function paid(body) {
  return module.block(null, [pay(int(1)), body], binaryen.getExpressionType(body))
}

/** Takes steps from the counter. When it runs out, the host charges them and refills it, or throws. */
function pay(steps) {
  const left = () => module.global.get('steps', i32)
  return module.block(null, [
    module.global.set('steps', module.i32.sub(left(), steps)),
    module.if(module.i32.lt_s(left(), int(0)), module.global.set('steps', module.call('refill', [left()], i32))),
  ])
}

/**
 * Recursion is only possible through functions that close a cycle in the call graph. Each of them takes a frame of the
 * C stack, so that deep calls fail at the same depth on all replicas; native stack usage differs between machines.
 *
 * At the greatest depth, V8 has used at most two thirds of its own stack.
 */
function boundDepth(own, calls) {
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
  const inner = `${name}.inside`
  module.removeFunction(name)
  module.addFunction(inner, params, results, vars, body)
  const call = module.call(
    inner,
    types.map((type, index) => module.local.get(index, type)),
    results,
  )
  const enter = growStack(module.i32.sub(stackPointer(), int(FRAME_BYTES)))
  const leave = module.global.set(STACK_POINTER, module.i32.add(stackPointer(), int(FRAME_BYTES)))
  const result = types.length
  const whole =
    results === none
      ? [enter, call, leave]
      : [enter, module.local.set(result, call), leave, module.local.get(result, results)]
  module.addFunction(name, params, results, results === none ? [] : [results], module.block(null, whole, results))
}

function signature(params, results) {
  return `(${params}) ${results}`
}

/** Adds the functions that are not metered. */
function defineHelpers() {
  define('wasm_pay', pay(arg(0)))
  define('wasm_copy', module.memory.copy(arg(0), arg(1), arg(2)))
  // The C library imports system calls for its fatal errors. They trap, so no script can reach a file or a clock.
  for (const { name, base, module: from } of functions())
    if (base !== '' && from !== 'host') define(name, module.unreachable())
  module.addFunctionImport('refill', 'host', 'refill', i32, i32)
  for (const name of ['steps', 'lowest']) {
    module.addGlobal(name, i32, true, int(0))
    module.addGlobalExport(name, name)
  }
  module.addGlobalExport(STACK_POINTER, 'stack')

  // The bits of NaN differ between processors, and before and after V8 has optimized a function (as in Node 20). They
  // show in the text of a number, and in its hash. These are those of x86-64: 0/0 is `-nan`.
  for (const [name, bits] of Object.entries({ f64: module.i64.const(0xfff8n << 48n), f32: int(0xffc0 << 16) })) {
    const [type, { eq, reinterpret }] = [binaryen[name], module[name]]
    const number = () => module.local.get(0, type)
    module.addFunction(
      `canonical_${name}`,
      type,
      type,
      [],
      module.if(eq(number(), number()), number(), reinterpret(bits)),
    )
  }
  const number = () => module.local.get(0, f64)
  const size = () => module.f64.abs(number())
  const charge = module.if(
    module.f64.gt(size(), module.f64.const(0)),
    module.global.set('steps', module.i32.sub(module.global.get('steps', i32), int(SUBNORMAL_STEPS))),
  )
  module.addFunction(
    'unusual',
    f64,
    f64,
    [],
    module.block(null, [charge, module.call('canonical_f64', [number()], f64)], f64),
  )
  const unusual = module.call('unusual', [number()], f64)
  module.addFunction(
    'checked',
    f64,
    f64,
    [],
    module.if(module.f64.ge(size(), module.f64.const(MIN_NORMAL)), number(), unusual),
  )

  // Notes the new end of the C stack, which grows downwards, and traps on overflow.
  const end = () => module.i32.sub(arg(0), int(RED_ZONE_BYTES))
  const isLowest = module.i32.lt_s(end(), module.global.get('lowest', i32))
  const isOut = module.i32.lt_s(end(), int(addressOf('__stack_low')))
  const mark = module.block(null, [module.if(isOut, module.unreachable()), module.global.set('lowest', end())])
  module.addFunction('grown', i32, i32, [], module.block(null, [module.if(isLowest, mark), arg(0)], i32))
}
