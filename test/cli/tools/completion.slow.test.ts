import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { runCli, withFolder } from '../../support/cli.ts'
import { requiring } from '../../support/requirements.ts'
import { suite } from '../../support/suite.ts'

const test = suite('epaxos completion')
const inTerminal = requiring(test, 'script', 'bash')

const TYPED = [
  ['repl\t--durab\tf\t--no-b\t--id \t3', ['replica', '--durability', 'fsync', '--no-bootstrap', '--id', '3']],
  ['replica --journal=l\t', ['replica', '--journal=lmdb']],
  ['inspect a-fi\t', ['inspect', 'a-file']],
  ['replica --data a-fi\t', ['replica', '--data', 'a-file']],
  ['members repl\t5 --for\t', ['members', 'replace', '5', '--force']],
  ['plan g\t--by w\t', ['plan', 'gcp', '--by', 'worst']],
  ['help comp\t', ['help', 'completion']],
  ['demo-r\t', ['demo-r']],
] as const

inTerminal('in bash, a tab completes commands, flags, their values and files', () =>
  withFolder(async (folder) => {
    const { stdout: script } = await runCli(['completion', 'bash'])
    writeFileSync(join(folder, 'a-file'), '')
    // Prints the typed arguments as the binary would receive them.
    const program = 'epaxos() { printf "<%s>" "$@" >> typed; echo >> typed; }'
    writeFileSync(join(folder, 'start'), `${script}${program}\n`)
    // `script` provides a terminal to type into.
    const input = ['source start', ...TYPED.map(([keys]) => `epaxos ${keys}`), 'exit', ''].join('\n')
    const shell = ['-qec', 'bash --norc --noprofile -i', '/dev/null']
    const { stderr } = spawnSync('script', shell, { cwd: folder, input, encoding: 'utf8' })
    assert.is(stderr, '')
    const typed = readFileSync(join(folder, 'typed'), 'utf8')
    assert.equal(
      typed.trimEnd().split('\n'),
      TYPED.map(([, words]) => words.map((word) => `<${word}>`).join('')),
    )
  }),
)

for (const [shell, check] of [
  ['zsh', '-n'],
  ['fish', '--no-execute'],
] as const) {
  requiring(test, shell)(`${shell} can read its script`, () =>
    withFolder(async (folder) => {
      const file = join(folder, 'script')
      writeFileSync(file, (await runCli(['completion', shell])).stdout)
      const { status, stderr } = spawnSync(shell, [check, file], { encoding: 'utf8' })
      assert.equal([status, stderr], [0, ''])
    }),
  )
}

test('another shell is refused', async () => {
  const { code, stderr } = await runCli(['completion', 'csh'])
  assert.is(code, 2)
  assert.match(stderr, /must be one of bash, zsh, fish, got csh/)
})

test.run()
