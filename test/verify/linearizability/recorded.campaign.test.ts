import { readdirSync, readFileSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { volume } from '../../support/volumes.ts'
import { check } from './checker.ts'
import type { Operation } from './history.ts'
import { register, type StringsInput, strings } from './models.ts'
import { parseRegister, parseStrings } from './recorded.ts'

/**
 * The histories are not part of this repository. Their directory has Jepsen logs of etcd in `register/`, key-value
 * histories in `kv/`, and a JSON file with the verdicts by subdirectory and file name.
 */
const directory = process.env.EPAXOS_HISTORIES
if (!directory) throw new Error('EPAXOS_HISTORIES is not set: it must name the directory of the recorded histories')

const test = suite('recorded histories')

const verdictsFile = `${directory}/answers.json` // terms-ignore: the file is not part of this repository.
const verdicts = JSON.parse(readFileSync(verdictsFile, 'utf8')) as Record<string, Record<string, boolean>>

test('the checker gives the known verdict for every recorded history', () => {
  const wrong: string[] = []
  for (const name of readdirSync(`${directory}/register`)) {
    const history = parseRegister(readFileSync(`${directory}/register/${name}`, 'utf8'))
    if (check(register, history).linearizable !== verdicts.register?.[name]) wrong.push(name)
    volume('recorded histories', 1)
  }
  for (const name of readdirSync(`${directory}/kv`)) {
    const history = parseStrings(readFileSync(`${directory}/kv/${name}`, 'utf8'))
    if (check(strings, history).linearizable !== verdicts.kv?.[name]) wrong.push(name)
    volume('recorded histories', 1)
  }
  assert.equal(wrong, [])
})

test('a good history with one read altered is rejected, with a picture', () => {
  const history = parseStrings(readFileSync(`${directory}/kv/c50-ok.txt`, 'utf8'))
  const reads = history.flatMap((op, i) => (op.input.f === 'get' && op.output ? [i] : []))
  for (const read of reads.filter((_, i) => i % 40 === 0)) {
    const altered = history.map(
      (op, i): Operation<StringsInput, string> => (i === read ? { ...op, output: 'never written' } : op),
    )
    const verdict = check(strings, altered)
    assert.is(verdict.linearizable, false)
    if (!verdict.linearizable) assert.match(verdict.window, 'never written')
    volume('altered histories', 1)
  }
})

test.run()
