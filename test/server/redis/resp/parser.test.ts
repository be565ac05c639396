import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Args, MAX_COMMAND_BYTES, Parser, RespProtocolError } from '../../../../src/server/redis/resp/parser.ts'
import { freshSeed, Random } from '../../../support/random.ts'
import { throws } from '../../../support/throws.ts'
import { reduced, volume } from '../../../support/volumes.ts'

const test = suite('The parser of commands')
const seed = freshSeed()

/** Parses bytes that arrive in these pieces. */
function parse(pieces: readonly Buffer[]): Args[] {
  const parser = new Parser()
  const commands: Args[] = []
  for (const piece of pieces) {
    parser.push(piece)
    for (let args = parser.next(); args !== null; args = parser.next()) commands.push(args)
  }
  return commands
}

function asArray(args: readonly Buffer[]): Buffer {
  const parts = args.flatMap((arg) => [Buffer.from(`$${arg.length}\r\n`), arg, Buffer.from('\r\n')])
  return Buffer.concat([Buffer.from(`*${args.length}\r\n`), ...parts])
}

/** In quotes, with every byte escaped that needs it. */
function asLine(args: readonly Buffer[]): Buffer {
  const words = args.map((arg) => `"${[...arg].map((byte) => `\\x${byte.toString(16).padStart(2, '0')}`).join('')}"`)
  return Buffer.from(`${words.join(' ')}\r\n`)
}

function cut(bytes: Buffer, random: Random): Buffer[] {
  const pieces: Buffer[] = []
  const longest = random.pick([1, 3, 50, 1000, 100_000])
  for (let at = 0; at < bytes.length;) {
    const end = Math.min(bytes.length, at + 1 + random.below(longest))
    // Each piece is in memory of its own, as those of a socket are.
    pieces.push(Buffer.from(bytes.subarray(at, end)))
    at = end
  }
  return pieces
}

test('parses the same commands however the input is split, and does not modify it', () => {
  const random = new Random(seed)
  for (let run = 0; run < reduced(300, 30); run++) {
    const commands = Array.from({ length: 1 + random.below(20) }, () =>
      Array.from({ length: 1 + random.below(5) }, () =>
        Buffer.from(Array.from({ length: random.below(random.pick([2, 20, 300])) }, () => random.below(256))),
      ),
    )
    const encoded = commands.map((args) => (random.chance(0.7) ? asArray(args) : asLine(args)))
    const found = parse(cut(Buffer.concat(encoded), random))
    assert.equal(
      found.map((args) => args.map((arg) => arg.toString('hex'))),
      commands.map((args) => args.map((arg) => arg.toString('hex'))),
      `EPAXOS_SEED=${seed}, run ${run}`,
    )
    volume('commands parsed', commands.length)
  }
})

test('accepts any bytes: each is part of a command, or causes a protocol error', () => {
  const random = new Random(seed)
  const pieces = [
    '*1\r\n',
    '*2\r\n',
    '$3\r\n',
    '$-1\r\n',
    '*-1\r\n',
    'get',
    ' "a',
    "'",
    '\r\n',
    '\n',
    '$99999999999\r\n',
    '*',
  ]
  for (let run = 0; run < 3000; run++) {
    const text = Array.from({ length: 1 + random.below(12) }, () =>
      random.chance(0.8) ? random.pick(pieces) : String.fromCharCode(random.below(256)),
    ).join('')
    try {
      parse(cut(Buffer.from(text, 'latin1'), random))
    } catch (error) {
      assert.ok(error instanceof RespProtocolError, `EPAXOS_SEED=${seed}, ${JSON.stringify(text)}: ${error}`)
    }
    volume('hostile texts parsed', 1)
  }
})

test('discards an oversized command as it arrives, and continues after it', () => {
  const parser = new Parser()
  const piece = Buffer.alloc(1 << 20, 'x')
  parser.push(Buffer.from(`*3\r\n$3\r\nset\r\n$1\r\na\r\n$${100 << 20}\r\n`))
  for (let i = 0; i < 100; i++) {
    assert.is(parser.next(), null)
    assert.ok(parser.waiting <= MAX_COMMAND_BYTES)
    parser.push(piece)
  }
  parser.push(Buffer.from('\r\nping\r\n'))
  assert.equal(parser.next()?.map(String), ['set', 'a'])
  assert.ok(parser.isTooLong)
  assert.equal(parser.next()?.map(String), ['ping'])
  assert.not(parser.isTooLong)
})

const WRONG: readonly (readonly [string, RegExp])[] = [
  ['*x\r\n', /invalid multibulk length$/],
  ['*9999999999\r\n', /invalid multibulk length$/],
  ['*1\r\n+3\r\n', /expected '\$', got '\+'$/],
  ['*1\r\n$x\r\n', /invalid bulk length$/],
  ['*1\r\n$-1\r\n', /invalid bulk length$/],
  ['set a "b\r\n', /unbalanced quotes in request$/],
  ['set a "b"c\r\n', /unbalanced quotes in request$/],
  ['x'.repeat(70_000), /too big inline request$/],
]

test('reports protocol errors as Redis does', () => {
  for (const [text, why] of WRONG) throws(() => parse([Buffer.from(text)]), [RespProtocolError, why], text.slice(0, 20))
})

test('an unauthenticated client may send only short commands', () => {
  const parser = new Parser()
  parser.isUnauthenticated = true
  parser.push(Buffer.from('*11\r\n'))
  throws(() => parser.next(), [RespProtocolError, /unauthenticated multibulk length$/])
  const other = new Parser()
  other.isUnauthenticated = true
  other.push(Buffer.from('*1\r\n$20000\r\n'))
  throws(() => other.next(), [RespProtocolError, /unauthenticated bulk length$/])
})

test.run()
