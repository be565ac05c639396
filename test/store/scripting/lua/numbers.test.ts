import { readFileSync, writeFileSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Interpreter } from '../../../../src/store/scripting/lua/interpreter.ts'
import { Client } from '../../../server/redis/compatibility/conversation.ts'
import { volume } from '../../../support/volumes.ts'
import { run } from './runs.ts'

const test = suite('Lua counts like that of Redis 8.8')

/** Expressions, and below each one what it gives for these numbers, on a processor of type x86-64. */
const FILE = new URL('numbers.txt', import.meta.url)
const NUMBERS = [
  ...['0', '1', '-1', '0.5', '-0.5', '1.5', '2.5'],
  ...['2^31 - 1', '2^31 - 0.5', '2^31', '2^31 + 1', '-2^31', '-2^31 - 0.5', '-2^31 - 1'],
  ...['2^32 - 1', '2^32', '2^32 + 1', '2^32 + 1.5', '2^32 + 65', '-2^32', '-2^32 - 1', '-2^32 + 2'],
  ...['2^53 - 1', '2^53', '2^53 + 2', '-2^53', '-2^53 + 1', '2^52 + 0.5', '1798030190123'],
  ...['2^63', '2^63 - 1024', '-2^63', '-2^63 - 2048', '2^64', '2^64 - 2048', '1e300', '1/0', '-1/0', '0/0'],
]

/** The port of a freshly started real Redis, whose replies are written into the file. */
const REAL = process.env.EPAXOS_REDIS_PORT_TO_RECORD

/** In plain ASCII; errors without their place. Which sign 0/0 and its like have differs between functions of C. */
const SHOWN = String.raw`
  local function shown(isDone, ...)
    local texts = {}
    for i = 1, select('#', ...) do
      local value = select(i, ...)
      local text = type(value) == 'number' and string.format('%.17g', value) or tostring(value)
      if not isDone then text = text:gsub('^user_script:%d+: ', '') end
      if text == '-nan' then text = 'nan' end
      texts[i] = text:gsub('[^ -~]', function(byte) return '\\' .. byte:byte() end)
    end
    return (isDone and '' or 'error ') .. table.concat(texts, ', ')
  end`.replaceAll('\n', ' ')

function programOf(expression: string): string {
  const numbers = /\bx\b/.test(expression) ? NUMBERS : ['0']
  return `${SHOWN} local out = {} for i, x in ipairs({${numbers}}) do
    out[i] = shown(pcall(function() return ${expression} end))
  end return table.concat(out, ' | ')`
}

const lines = readFileSync(FILE, 'utf8').split('\n')
const expressions = lines.filter((line) => line !== '' && !line.startsWith('  '))

async function record(port: number): Promise<void> {
  const client = new Client(port)
  const texts: string[] = []
  for (const expression of expressions) {
    const program = programOf(expression)
    client.write(`*3\r\n$4\r\neval\r\n$${program.length}\r\n${program}\r\n$1\r\n0\r\n`)
    const [reply = ''] = await client.replies(1)
    texts.push(`${expression}\n  ${reply.replace(/^\$\d+ ?/, '')}\n`)
  }
  client.close()
  writeFileSync(FILE, texts.join(''))
}

test('in every function of its libraries, around 2³¹, 2³², 2⁵³ and 2⁶³', async () => {
  if (REAL !== undefined) return record(Number(REAL))
  const lua = new Interpreter('8.4.0')
  const call = ([, text = new Uint8Array(0)]: readonly Uint8Array[]) =>
    Buffer.concat([Buffer.from(`$${text.length}\r\n`), text, Buffer.from('\r\n')])
  const found = expressions.map((expression) => {
    const { reply } = run(lua, programOf(expression), { call })
    return `${expression}\n  ${reply.replace(/^\$\d+\r\n/, '').trimEnd()}\n`
  })
  assert.is(found.join(''), lines.join('\n'))
  volume('results compared with those of Redis', expressions.length * NUMBERS.length)
})

test.run()
