import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Interpreter, SCRIPT_STEPS } from '../../../src/store/lua/interpreter.ts'
import { run } from './runs.ts'

const test = suite('the limits of a script')

/** Runs it at two instances with different histories, which must agree. */
function end(program: string) {
  const ending = run(first, program)
  run(second, `local t = {} for i = 1, 1e4 do t[i] = {} end ${program}`)
  assert.equal(run(second, program), ending, program)
  assert.equal(run(first, program), ending, program)
  return ending
}

const [first, second] = [new Interpreter(), new Interpreter()]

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
  'a compiler': "while true do loadstring('local a, b = 1, 2 return a + b') end",
}

for (const [name, program] of Object.entries(ENDLESS)) {
  test(`without end: ${name}`, () => {
    const { reply, steps, isCutOff } = end(program)
    assert.is(isCutOff, true)
    assert.ok(steps > SCRIPT_STEPS && steps < 1.2 * SCRIPT_STEPS)
    assert.is(reply, '-ERR script ended and undone: it took more than 1500000 steps\r\n')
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

test('memory runs out at the same point everywhere, and a script may continue afterwards', () => {
  const program = `
    local text = 'x'
    local isDone, problem = pcall(function() while true do text = text .. text end end)
    return {tostring(isDone), problem, #text}`
  assert.is(end(program).reply, '*3\r\n$5\r\nfalse\r\n$17\r\nnot enough memory\r\n:2097152\r\n')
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

test('steps and addresses are those that replicas agree on (docs/internals/store/scripts.md)', () => {
  const known = { 'return 1': [891, ':1'], 'return tostring({})': [1250, '$14 table: 0x6d478'] }
  for (const [program, expected] of Object.entries(known)) {
    const { steps, reply } = end(program)
    assert.equal([steps, reply.replace('\r\n', ' ').trim()], expected)
  }
})

test('a numeric argument that is not a safe integer pays for its conversion to text', () => {
  const steps = (number: string) => end(`for i = 1, 100 do redis.call('GET', ${number}) end`).steps
  for (const number of ['0.1', '1e300']) assert.ok(steps(number) - steps('7') >= 100 * 250, number)
})

test('random numbers depend on the seed of the run only', () => {
  const numbers = (seed: number) => run(first, 'return {tostring(math.random()), math.random(100)}', { seed }).reply
  assert.is(numbers(7), numbers(7))
  assert.is.not(numbers(7), numbers(8))
})

test('what a script does to its libraries and its memory ends with it', () => {
  run(first, "getmetatable('').__index = nil")
  run(first, 'table.insert(redis, 1) table.insert(_G, 1) math.randomseed(5)')
  assert.equal(run(first, "return ('x'):rep(3) .. #redis"), run(new Interpreter(), "return ('x'):rep(3) .. #redis"))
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
