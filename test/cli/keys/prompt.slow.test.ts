import { spawn, spawnSync } from 'node:child_process'
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { wordsOf } from '../../../src/cli/keys/prompt.ts'
import { logText } from '../../../src/cli/replica/log.ts'
import { PROGRAM, plainEnvironment, withFolder } from '../../support/cli.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { requiring } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suite('epaxos in a terminal')
const inTerminal = requiring(test, 'script')
let replicas: Replicas

test.before(async () => {
  replicas = await Replicas.open({ count: 1 })
})
test.after(() => replicas.close())

/** Types into a real terminal, each step as soon as the screen shows the expected text. */
async function type(home: string, steps: readonly (readonly [shows: string, keys: string])[]): Promise<string> {
  const env = { ...plainEnvironment(), HOME: home, TERM: 'xterm', EPAXOS_URL: replicas.url(0) }
  // A shell that stays would get Ctrl-C, too, and end with 130: Debian's `sh` stays unless it is told not to.
  const line = `exec '${process.execPath}' '${PROGRAM}'`
  const terminal = spawn('script', ['-qec', line, '/dev/null'], { env })
  let screen = ''
  let seen = 0
  terminal.stdout.setEncoding('utf8').on('data', (text) => {
    screen += text
  })
  const ended = new Promise<number | null>((resolve) => terminal.once('close', resolve))
  try {
    for (const [shows, keys] of steps) {
      await until(() => screen.includes(shows, seen), `${shows} in ${JSON.stringify(screen)}`)
      seen = screen.indexOf(shows, seen) + shows.length
      terminal.stdin.write(keys)
    }
    assert.is(await ended, 0, screen)
    return screen
  } finally {
    terminal.kill()
  }
}

inTerminal('opens a prompt, which completes commands and keys, and remembers its lines', () =>
  withFolder(async (home) => {
    const prompt = `${new URL(replicas.url(0)).host}> `
    await type(home, [
      [prompt, 'put "first key" 41\r'],
      [prompt, 'inc\t'],
      ['incr ', 'fi\t'],
      ['first\\ key', '\r'],
      ['\n42', ' put hidden 1\r'],
      [prompt, 'watch\r'],
      // A long-running command has a process of its own, and Ctrl-C ends only that.
      ['press Ctrl-C', '\x03'],
      [prompt, 'get nothing\r'],
      ['(not_found)', 'exit\r'],
    ])
    const file = join(home, '.epaxos_history')
    assert.is(readFileSync(file, 'utf8'), 'put "first key" 41\nincr first\\ key\nwatch\nget nothing\nexit\n')
    assert.is(statSync(file).mode & 0o777, 0o600)
    writeFileSync(file, 'get "first key"\n')
    await type(home, [
      [prompt, '\x1b[A\r'],
      ['\n42', '\x04'],
    ])
  }),
)

inTerminal('Ctrl-D during a command ends the prompt after that command', () =>
  withFolder(async (home) => assert.match(await type(home, [['> ', 'get nothing\r\x04']]), '(not_found)')),
)

inTerminal('the log of a replica is text in a terminal, with control characters escaped', async () => {
  const line = `'${process.execPath}' '${PROGRAM}' replica --id 0 --client 127.0.0.1:1`
  const terminal = spawnSync('script', ['-qec', line, '/dev/null'], { env: plainEnvironment(), encoding: 'utf8' })
  assert.match(terminal.stdout, /^\d\d:\d\d:\d\d {2}replica 0 {2}fatal: --peers is missing {2}code=configuration\r\n$/)
  const json = JSON.stringify({
    level: 30,
    time: 0,
    pid: 1,
    hostname: 'h',
    name: '\x1b[2J',
    peers: [1, 2],
    msg: 'a\x07b',
  })
  assert.match(logText(json), /^\d\d:\d\d:\d\d {2}"a\\u0007b" {2}name="\\u001b\[2J" {2}peers=\[1,2\]$/)
})

test('reads quotes and backslashes as a shell does', () => {
  for (const [line, words] of [
    ['', []],
    ['  get   a ', ['get', 'a']],
    [String.raw`put a\ b 'c "d" \' "e \"f\" 'g'"`, ['put', 'a b', 'c "d" \\', `e "f" 'g'`]],
    [`put k ''`, ['put', 'k', '']],
    [`a'b c'd"e"`, ['ab cde']],
    ['"a\\\\" b', ['a\\', 'b']],
    ['open "quote', ['open', 'quote']],
  ] as const) {
    assert.equal(wordsOf(line), words, line)
  }
})

test.run()
