import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { luaWasm } from '../../../../src/store/scripting/lua/generated/lua-wasm.ts'
import { Interpreter } from '../../../../src/store/scripting/lua/interpreter.ts'
import { significant } from '../../../../src/store/scripting/lua/numbers.ts'
import { NAN_SOURCES, nanProgram } from './programs.ts'
import { type Input, run } from './runs.ts'

const test = suite('the library of scripts')

const lua = new Interpreter('8.4.0')
const reply = (program: string, input?: Input) => run(lua, program, input).reply.replaceAll('\r\n', ' ').trim()
/** Without the place where an error was raised. */
const error = (program: string, input?: Input) => reply(program, input).replace(/ script: [0-9a-f]{40}, on/, ' at')
/** A script whose commands all have one reply. */
const given = (response: string, program: string, version: 2 | 3 = 2) =>
  reply(program, { version, call: () => Buffer.from(response) })

test('values of Lua become replies as Redis documents it', () => {
  assert.is(reply("return {1, 2.9, -2.9, 'a', nil, 5}"), '*4 :1 :2 :-2 $1 a')
  assert.is(reply('return {true, false, {ok = "fine"}, {err = "BAD thing"}}'), '*4 :1 $-1 +fine -BAD thing')
  assert.is(reply('return'), '$-1')
  assert.is(reply('return 1e20'), ':-9223372036854775808')
  assert.is(reply('return {double = 3.5}'), '$3 3.5')
  assert.is(reply('return {map = {a = 1}}'), '*2 $1 a :1')
  assert.is(reply("return {err = 'a\\r\\nb'}"), '-a  b')
  assert.match(reply('local t = {} t[1] = t return t'), /^(\*1 ){1000}-ERR reached lua stack limit$/)
  assert.is(reply('return setmetatable({}, {__index = error})'), '*0')
  assert.is(reply('return _G'), '*0')
})

test('a RESP3 client gets RESP3 types', () => {
  const reply3 = (program: string) => reply(program, { version: 3 })
  assert.is(reply3('return {false, {double = 3.5}, {set = {a = true}}}'), '*3 _ ,3.5 ~1 $1 a')
  assert.is(reply3('redis.setresp(3) return {true, false}'), '*2 #t #f')
  assert.is(reply3("return {{map = {a = 1}}, {big_number = '12'}}"), '*2 %1 $1 a :1 (12')
  assert.is(reply3("return {verbatim_string = {format = 'txt', string = 'abc'}}"), '=7 txt:abc')
})

test('replies of commands become values of Lua', () => {
  assert.is(given(':7\r\n', "return redis.call('X') + 1"), ':8')
  assert.is(given('$-1\r\n', "return tostring(redis.call('X'))"), '$5 false')
  assert.is(given('+OK\r\n', "return redis.call('X').ok"), '$2 OK')
  assert.is(
    given('*3\r\n$1\r\na\r\n*1\r\n:2\r\n$-1\r\n', "local t = redis.call('X') return {t[1], t[2][1], #t}"),
    '*3 $1 a :2 :3',
  )
  assert.is(given('$5\r\na\r\nb\0\r\n', "return #redis.call('X')"), ':5')
  assert.is(given('_\r\n', "redis.setresp(3) return type(redis.call('X'))"), '$3 nil')
  assert.is(given('%1\r\n+a\r\n:1\r\n', "redis.setresp(3) return redis.call('X').map"), '*0')
  assert.is(given('~1\r\n:4\r\n', "redis.setresp(3) return tostring(redis.call('X').set[4])"), '$4 true')
  assert.is(given(',1.5\r\n', "redis.setresp(3) return tostring(redis.call('X').double)"), '$3 1.5')
  assert.is(given('#t\r\n', "redis.setresp(3) return tostring(redis.call('X'))"), '$4 true')
  assert.is(given('=5\r\ntxt:a\r\n', "redis.setresp(3) return redis.call('X').verbatim_string.string"), '$1 a')
})

test('arguments reach commands with all their digits and bytes', () => {
  let sent: string[] = []
  const call: Input['call'] = (args) => {
    sent = args.map((arg) => Buffer.from(arg).toString('latin1'))
    return Buffer.from('+OK\r\n')
  }
  reply("redis.call('set', KEYS[1], 0.1, 1e15, 12345678901234567890, ARGV[1])", {
    keys: ['k'],
    args: [Uint8Array.of(0, 255, 13, 10)],
    call,
  })
  assert.equal(sent, ['set', 'k', '0.1', '1000000000000000', '12345678901234567000', '\0\xff\r\n'])
})

test('a number has its shortest form as an argument and as a double, as in Redis 8', () => {
  const call: Input['call'] = ([text = []]) => Buffer.from(`+${Buffer.from(text)}\r\n`)
  for (const [number, argument, double = argument] of [
    ['19.99', '19.99'],
    ['1e17', '100000000000000000'],
    ['-2^62', '-4611686018427387904'],
    ['5e18', '5e+18'],
    ['2^63', '9223372036854776000'],
    ['1e21', '1e+21'],
    ['1e-7', '1e-7'],
    ['12345.1234567', '1.23451234567e+4'],
    ['tonumber("-0")', '0', '-0'],
    ['1/0', 'inf'],
    ['-1/0', '-inf'],
    ['0/0', '-nan', 'nan'],
  ]) {
    const program = `return {redis.call(${number}), {double = ${number}}}`
    assert.is(reply(program, { call, version: 3 }), `*2 +${argument} ,${double}`)
  }
})

test('cjson.null has the same text as in Redis on Linux', () => {
  assert.is(reply('return tostring(cjson.null)'), '$15 userdata: (nil)')
  assert.is(reply("return tostring(cjson.decode('[null]')[1])"), '$15 userdata: (nil)')
  assert.is(error('error(cjson.null)'), '-ERR userdata: (nil) at @user_script:1.')
  assert.match(reply('return tostring({})'), /table: 0x[0-9a-f]+$/)
})

test('numbers are written like %.17g', () => {
  const written = [5, -0, 0.1, 1e-5, 1.5e-7, 123456.789, 1e16, 1e17, 1e300, 1 / 3, Number.NaN, -1 / 0].map((number) =>
    significant(number, 17),
  )
  const same = run(lua, "local t = {} for i = 1, #ARGV do t[i] = ('%.17g'):format(tonumber(ARGV[i])) end return t", {
    args: [
      '5',
      '-0',
      '0.1',
      '1e-5',
      '1.5e-7',
      '123456.789',
      '1e16',
      '1e17',
      '1e300',
      '0.3333333333333333',
      'nan',
      '-inf',
    ],
  })
  assert.equal(
    written,
    same.reply.split('\r\n').filter((_, at) => at > 0 && at % 2 === 0),
  )
})

test('an error of a command ends the script, unless it is caught', () => {
  const failing = { call: () => Buffer.from('-ERR no number\r\n') }
  assert.is(error("redis.call('X')", failing), '-ERR no number at @user_script:1.')
  assert.is(error("\nreturn redis.call('X')", failing), '-ERR no number at @user_script:2.')
  assert.is(reply("return redis.pcall('X')", failing), '-ERR no number')
  assert.is(reply("return {select(2, pcall(redis.call, 'X'))}", failing), '*1 $13 ERR no number')
  assert.is(
    error('redis.call()'),
    '-ERR Please specify at least one argument for this redis lib call at @user_script:1.',
  )
  assert.is(
    error("redis.call('X', {})"),
    '-ERR Lua redis lib command arguments must be strings or integers at @user_script:1.',
  )
})

test('errors name the line, as at Redis', () => {
  assert.is(error("error('bla')"), '-ERR user_script:1: bla at @user_script:1.')
  assert.is(error("error({err = 'MY error'})"), '-MY error at @user_script:1.')
  assert.is(
    error('\nlocal a = {} return a.b.c'),
    "-ERR user_script:2: attempt to index field 'b' (a nil value) at @user_script:2.",
  )
  assert.is(reply('foo('), "-ERR Error compiling script (new function): user_script:1: unexpected symbol near '<eof>'")
  assert.is(Buffer.from(lua.check(Buffer.from('foo('), Buffer.from('foo')) ?? '').toString(), `${reply('foo(')}\r\n`)
  assert.is(lua.check(Buffer.from('return 1'), Buffer.from('one')), null)
  assert.match(run(lua, 'return 1 "a\\\nb"').reply, /^-ERR Error compiling [^\r\n]*near '"a b"'\r\n$/)
})

test('globals and libraries are protected, and scripts see those of Redis only', () => {
  const readonly = 'Attempt to modify a readonly table'
  for (const change of ['x = 1', 'string = 1', 'string.foo = 1', 'redis.call = 1', "getmetatable('').__index = 1"]) {
    assert.is(error(change), `-ERR user_script:1: ${readonly} at @user_script:1.`)
  }
  for (const change of ['setmetatable(_G, {})', "rawset(_G, 'a', 1)"]) {
    assert.is(error(change), `-ERR ${readonly} at @user_script:1.`)
  }
  for (const name of ['os', 'io', 'debug', 'print', 'dofile', 'loadfile', 'require', 'newproxy', 'collectgarbage']) {
    assert.match(error(`return ${name}`), `Script attempted to access nonexistent global variable '${name}'`)
  }
})

test('the module imports no system call', () => {
  const imports = WebAssembly.Module.imports(new WebAssembly.Module(Buffer.from(luaWasm, 'base64')))
  assert.equal(imports.map(({ name }) => name).sort(), ['call', 'format', 'grant', 'parse', 'refill'])
})

test('the limits of the stack and of the lexer are ordinary errors', () => {
  assert.match(error('return unpack({}, 1, 9000)'), 'too many results to unpack')
  assert.match(error('return [=x'), 'invalid long string delimiter')
  assert.is(reply("return select(2, pcall(loadstring('error([==[a]==])', '=chunk')))"), '$10 chunk:1: a')
})

test('a nested reply has room on the stack after the most arguments that a call can take', () => {
  const program = "local t = {} for i = 1, 7997 do t[i] = 'k' end return redis.call(unpack(t))"
  assert.is(given(`${'*1\r\n'.repeat(300)}:1\r\n`, program), `${'*1 '.repeat(300)}:1`)
})

test('every NaN looks the same, and costs the same', () => {
  for (const source of NAN_SOURCES) assert.is(reply(nanProgram(source)), reply(nanProgram('z/z')), source)
  // The hash of a number decides how many nodes a lookup visits.
  const lookups = `local t, x = {}, 0/0 x = ({x, -x})[redis.call('pick')]
    for i = 1, 200 do t[i + 0.5] = t[x] or i end`
  const [same, negated] = [1, 2].map((index) => run(lua, lookups, { call: () => Buffer.from(`:${index}\r\n`) }))
  assert.equal(negated, same)
})

test('bytecode is read as text', () => {
  assert.match(reply('return {loadstring(string.dump(function() return 1 end))}'), /^\*0$/)
  assert.is(reply('return loadstring("return 1 + 1")()'), ':2')
  assert.is(reply('#!lua flags=no-writes\nreturn 1'), ':1')
})

test('redis has its other functions', () => {
  assert.is(reply("return redis.sha1hex('')"), '$40 da39a3ee5e6b4b0d3255bfef95601890afd80709')
  assert.is(reply("return redis.error_reply('MY error')"), '-MY error')
  assert.is(reply("return redis.error_reply('boom')"), '-ERR boom')
  assert.is(reply("return redis.status_reply('fine')"), '+fine')
  assert.is(reply("return redis.log(redis.LOG_WARNING, 'x')"), '$-1')
  assert.is(error("redis.log('x')"), '-ERR redis.log() requires two arguments or more. at @user_script:1.')
  assert.is(error('redis.setresp(4)'), '-ERR RESP version must be 2 or 3. at @user_script:1.')
})

test('bit computes with 32 bits', () => {
  const bits = (program: string) => reply(`return ${program}`)
  assert.is(bits('{bit.band(0xffffffff, 1.5), bit.bor(1, 2, 4), bit.bxor(7, 2), bit.bnot(2.5)}'), '*4 :2 :7 :5 :-3')
  assert.is(
    bits('{bit.lshift(1, 33), bit.rshift(-1, 28), bit.arshift(-8, 1), bit.rol(1, -1), bit.ror(1, 1)}'),
    '*5 :2 :15 :-4 :-2147483648 :-2147483648',
  )
  assert.is(
    bits('{bit.tohex(255), bit.tohex(-1, -4), bit.bswap(1), bit.tobit(2 ^ 40 + 5), bit.band("7", 3)}'),
    '*5 $8 000000ff $4 FFFF :16777216 :5 :3',
  )
  assert.match(error("local x = bit.band('x')"), "bad argument #1 to 'band' (number expected, got string)")
  assert.match(error('local x = bit.bor()'), "bad argument #1 to 'bor' (number expected, got no value)")
})

test('cjson writes and reads JSON', () => {
  const encode = (value: string, before = '') => reply(`${before} return cjson.encode(${value})`).replace(/^\$\d+ /, '')
  assert.is(
    encode(`{1, 2, {a = 1}, 0.1, 'x"/\\n\\0', cjson.null, true}`),
    '[1,2,{"a":1},0.1,"x\\"\\/\\n\\u0000",null,true]',
  )
  assert.is(encode('{}'), '{}')
  assert.is(encode('{1, 2, nil, 4}'), '[1,2,null,4]')
  assert.is(encode('{[1.5] = 1 / 3}'), '{"1.5":0.33333333333333}')
  const json = String.raw`{"a": [1, -2.5e1, null, "\u00e9\ud83d\ude00\n"], "b": {}, "c": false}`
  assert.is(
    reply('local t = cjson.decode(ARGV[1]) return {t.a[2], t.a[4], t.a[3] == cjson.null, t.b, #t.a}', { args: [json] }),
    `*5 :-25 $7 ${Buffer.from('é😀').toString('latin1')}\n :1 *0 :4`,
  )
  const problems = {
    '[': 'Expected value but found T_END at character 2',
    '{"a":1,}': 'Expected object key string but found T_OBJ_END at character 8',
    '[1 2]': 'Expected comma or array end but found T_NUMBER at character 4',
    '1 2': 'Expected the end but found T_NUMBER at character 3',
    '"abc': 'Expected value but found unexpected end of string at character 5',
    '"\\x"': 'Expected value but found invalid escape code at character 2',
  }
  for (const [text, problem] of Object.entries(problems)) {
    assert.is(
      error('local t = cjson.decode(ARGV[1])', { args: [text] }),
      `-ERR user_script:1: ${problem} at @user_script:1.`,
    )
  }
  assert.match(error('local s = cjson.encode({[300] = 1})'), 'Cannot serialise table: excessively sparse array')
  assert.is(encode('{[300] = 1}', 'cjson.encode_sparse_array(true)'), '{"300":1}')
  assert.is(encode('{1 / 3, {}}', 'cjson.encode_number_precision(3) cjson.encode_keep_buffer(false)'), '[0.333,{}]')
  assert.match(
    error('cjson.decode_max_depth(1) local t = cjson.decode("[[1]]")'),
    'too many nested data structures (2)',
  )
  assert.match(error('local s = cjson.encode(0/0)'), 'user_script:1: Cannot serialise number: must not be NaN or Inf')
  assert.match(
    error('local a = {} for i = 1, 1010 do a = {a} end local s = cjson.encode(a)'),
    'excessive nesting (1001)',
  )
})

test.run()
