import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { meter } from '../../../../src/store/base/meter.ts'
import { Interpreter } from '../../../../src/store/scripting/lua/interpreter.ts'
import { throws } from '../../../support/throws.ts'
import { ALLOWANCE, type Input, run } from './runs.ts'

const test = suite('the limits of a script')

/** Runs a program on two instances with different histories, which must agree. */
function end(program: string, input?: Input) {
  const ending = run(first, program, input)
  run(second, `local t = {} for i = 1, 1e4 do t[i] = {} end ${program}`)
  assert.equal(run(second, program, input), ending, program)
  assert.equal(run(first, program, input), ending, program)
  return ending
}

const [first, second] = [new Interpreter('8.4.0'), new Interpreter('8.4.0')]

const WORK = 5_000_000

const ENDLESS = {
  'a loop': 'while true do end',
  'a loop in pcall': 'while true do pcall(function() while true do end end) end',
  'a loop whose errors are caught': 'while true do pcall(error, "x") end',
  coroutines: 'local f = coroutine.wrap(function() while true do coroutine.yield() end end) while true do f() end',
  'new coroutines': 'while true do coroutine.wrap(function() pcall(error) end)() end',
  'string.rep': 'while true do local s = ("x"):rep(1e5) end',
  'string.find': "return (('a'):rep(3e5)):find(('.-'):rep(30) .. 'b')",
  'string.gsub': "local s = ('a'):rep(1e4) while true do s:gsub('(a*)b', '%1') end",
  'table.sort': 'local t = {} for i = 1, 1e4 do t[i] = i end while true do table.sort(t) end',
  'table.concat': "local t = {} for i = 1, 1e4 do t[i] = 'ab' end while true do table.concat(t) end",
  'a metamethod':
    'local t = setmetatable({}, {__index = function(t, k) return 1 end}) while true do local x = t[1] end',
  'a comparison of long strings': "local a = ('a'):rep(1e6) while true do local x = a < a .. 'b' end",
  'copies of a long string': "local a = ('a'):rep(1e6) while true do local x = a .. a end",
  'string.format': "while true do string.format('%.99f', 1e300) end",
  garbage: 'while true do local t = {{}, {}, {}} end',
  'redis.call': "while true do redis.call('GET', 'k') end",
  'redis.sha1hex': "while true do redis.sha1hex('') end",
  'the library bit': 'while true do bit.band(1, 2) end',
  'cjson.encode of a shared table': 'local t = {} for i = 1, 50 do t = {t, t} end pcall(cjson.encode, t)',
  'cjson.decode': "while true do cjson.decode('[1, 2.5, {}]') end",
  'cmsgpack.pack of a cycle': 'local t = {} for i = 1, 9 do t[i] = t end pcall(cmsgpack.pack, t)',
  'cmsgpack.unpack': "while true do cmsgpack.unpack('\\146\\1\\2') end",
  struct: "while true do struct.size(('i'):rep(999)) end",
  'a reply with a shared table': 'local t = {} for i = 1, 50 do t = {t, t} end return t',
  'a compiler': "while true do loadstring('local a, b = 1, 2 return a + b') end",
}

for (const [name, program] of Object.entries(ENDLESS)) {
  test(`without end: ${name}`, () => {
    const { reply, work } = end(program, { allowance: { work: WORK, memory: 64 << 20 } })
    assert.is(reply, 'exceeded work')
    assert.ok(work > WORK && work < 1.5 * WORK, `${work} ns`)
  })
}

test('patterns that call themselves too deeply end a script', () => {
  const { reply, isCutOff } = end("pcall(function() return (('a'):rep(5e3)):match(('a?'):rep(5e3)) end)")
  assert.is(isCutOff, true)
  assert.match(reply, 'called functions too deeply')
})

test('deep recursion is an error of Lua, at the same depth everywhere', () => {
  const depth = (call: string) =>
    end(`local n = 0 local function f(...) n = n + 1 ${call} end return {tostring(pcall(f)), n}`).reply
  const [overflow, calls] = [/^\*2\r\n\$5\r\nfalse\r\n:\d{5}\r\n$/, /^\*2\r\n\$5\r\nfalse\r\n:\d{3}\r\n$/]
  assert.match(depth('return 1 + f()'), overflow)
  assert.match(depth('return (("x"):gsub("x", f))'), calls)
  assert.match(depth('return tostring(setmetatable({}, {__tostring = f}))'), calls)
  assert.match(depth('return coroutine.wrap(f)()'), calls)
})

const ROOMY = { allowance: { work: 1e9, memory: 256 << 20 } }
/** Needs more than the 16 MiB that the memory starts with. */
const GROWING = "local s, t = ('x'):rep(1e4), {} for i = 1, 2000 do t[i] = s .. i end return tostring({})"

test('neither pcall nor a coroutine can catch an exceeded allowance of memory', () => {
  const doubling = "function() local text = 'x' while true do text = text .. text end end"
  for (const program of [`pcall(${doubling})`, `coroutine.resume(coroutine.create(${doubling}))`]) {
    assert.is(end(`${program} return 1`, { allowance: { work: 1e9, memory: 1 << 20 } }).reply, 'exceeded memory')
    assert.is(meter.memory, 0)
  }
})

test('strings that the host builds count as memory', () => {
  const shared = "local s, t = ('x'):rep(1e4), {} for i = 1, 999 do t[i] = s end"
  for (const use of ['return t', 'cjson.encode(t)', 'cmsgpack.pack(t)']) {
    assert.is(end(`${shared} ${use}`, { allowance: { work: 1e9, memory: 1 << 20 } }).reply, 'exceeded memory')
  }
})

test('addresses and charges depend neither on the allowance nor on earlier growth of the memory', () => {
  const ending = run(new Interpreter('8.4.0'), GROWING, ROOMY)
  assert.match(ending.reply, 'table: 0x')
  assert.equal(run(first, GROWING, { allowance: { work: ending.work, memory: 24 << 20 } }), ending)
  assert.equal(run(first, GROWING, ROOMY), ending)
  assert.is(
    run(first, GROWING, { allowance: { ...ROOMY.allowance, memory: ALLOWANCE.memory } }).reply,
    'exceeded memory',
  )
})

/** Calls `use` while `memory.grow` is replaced. */
function withGrow(grow: (memory: WebAssembly.Memory) => void, use: () => void): void {
  const original = WebAssembly.Memory.prototype.grow
  WebAssembly.Memory.prototype.grow = function (pages) {
    grow(this)
    return original.call(this, pages)
  }
  try {
    use()
  } finally {
    WebAssembly.Memory.prototype.grow = original
  }
}

test('a grown memory is released after the run', () => {
  const grown = new Set<WebAssembly.Memory>()
  withGrow(
    (memory) => grown.add(memory),
    () => [1, 2].map(() => run(first, GROWING, ROOMY)),
  )
  assert.is(grown.size, 2)
})

test('a memory that cannot grow is not an error of the script, because other replicas may succeed', () => {
  const fail = () => {
    throw new RangeError('out of memory')
  }
  withGrow(fail, () => throws(() => run(first, `pcall(function() ${GROWING} end)`, ROOMY), /out of memory/))
})

test('a script is charged the same whether or not it is cached, even if compiling exceeds the allowance', () => {
  const program = `local a = 0 ${'a = a + 1 '.repeat(2000)} return a`
  for (const work of [1e9, 50_000]) {
    const lua = new Interpreter('8.4.0')
    assert.equal(run(lua, program, { allowance: { work } }), run(lua, program, { allowance: { work } }))
  }
})

test('long strings that differ in one byte cost no more than others', () => {
  const work = (text: string) =>
    end(`local t, s = {}, ('x'):rep(500) for i = 1000, 1999 do t[${text}] = true end`, ROOMY).work
  assert.ok(work("s .. i .. 'xxx' .. s") < 1.2 * work("s .. 'xxx' .. s .. i"))
  assert.ok(work("s .. 'xxx' .. s .. i") < 1000 * 5000)
})

test('addresses, the order of pairs, garbage collection and NaN are the same everywhere', () => {
  end('return {tostring({}), tostring(function() end), tostring(coroutine.create(print or tostring))}')
  end('local t, s = {}, "" for i = 1, 99 do t[{}] = i end for k, v in pairs(t) do s = s .. v end return s')
  end(`
    local t, n = setmetatable({}, {__mode = 'k'}), 0
    for i = 1, 3e3 do t[{}] = i end
    for _ in pairs(t) do n = n + 1 end
    return n`)
  assert.is(end('return tostring(0/0) .. tostring(-(0/0))').reply, '$8\r\n-nan-nan\r\n')
})

test('charges and addresses are those that replicas agree on', () => {
  const known = { 'return 1': [18578, ':1'], 'return tostring({})': [19517, '$14 table: 0x738a0'] }
  for (const [program, expected] of Object.entries(known)) {
    const { work, reply } = end(program)
    assert.equal([work, reply.replace('\r\n', ' ').trim()], expected)
  }
})

test('a numeric argument that is not a safe integer pays for its conversion to text', () => {
  const work = (number: string) => end(`for i = 1, 100 do redis.call('GET', ${number}) end`).work
  for (const number of ['0.1', '1e300']) assert.ok(work(number) - work('7') >= 100 * 900, number)
})

test('a subnormal operand or result pays for the time that processors take for it', () => {
  const work = (a: string, b: string) => end(`local a, b = ${a}, ${b} for i = 1, 1000 do local x = a * b end`).work
  for (const subnormal of [work('1e-310', '1e300'), work('1e-300', '1e-10')])
    assert.ok(subnormal - work('1e-300', '1e300') > 1000 * 50)
})

test('an error pays for the frames that it unwinds', () => {
  const work = (last: string) => end(`pcall(string.find, ('a'):rep(150), ('a?'):rep(150) .. '${last}')`).work
  assert.ok(work('%') - work('$') > 150 * 500)
})

test('random numbers depend on the seed of the run only', () => {
  const numbers = (seed: number) => run(first, 'return {tostring(math.random()), math.random(100)}', { seed }).reply
  assert.is(numbers(7), numbers(7))
  assert.is.not(numbers(7), numbers(8))
})

test('what a script does to its libraries and its memory ends with it', () => {
  run(first, "getmetatable('').__index = nil")
  run(first, 'table.insert(redis, 1) table.insert(_G, 1) math.randomseed(5)')
  assert.equal(
    run(first, "return ('x'):rep(3) .. #redis"),
    run(new Interpreter('8.4.0'), "return ('x'):rep(3) .. #redis"),
  )
})

test('a call of the host that throws ends the script, and the next one runs', () => {
  const stop = new Error('stop')
  let thrown: unknown
  try {
    run(first, "pcall(redis.call, 'SET', 'k', 'v')", {
      call: () => {
        throw stop
      },
    })
  } catch (error) {
    thrown = error
  }
  assert.is(thrown, stop)
  assert.is(run(first, 'return 1').reply, ':1\r\n')
})

test.run()
