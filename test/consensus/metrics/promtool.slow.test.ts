import { spawnSync } from 'node:child_process'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Replicas } from '../../support/clusters/replicas.ts'
import { requiring } from '../../support/requirements.ts'

const test = suite('promtool check metrics')
const promtoolTest = requiring(test, 'promtool')

const check = (input: string) => spawnSync('promtool', ['check', 'metrics'], { input, encoding: 'utf8' })

promtoolTest('the metrics of a replica follow the format and the naming rules of Prometheus', async () => {
  const replicas = await Replicas.open({ durability: 'fsync' })
  try {
    await fetch(`${replicas.url(0)}/kv/a`, { method: 'PUT', body: 'x' })
    const text = await (await fetch(`${replicas.url(0)}/metrics`)).text()
    assert.match(text, 'epaxos_responses_total{')
    const { status, stderr } = check(text)
    assert.equal([status, stderr], [0, ''])
  } finally {
    await replicas.close()
  }
})

promtoolTest('a misnamed counter fails the check', () => {
  const { status, stderr } = check('# HELP writes Writes.\n# TYPE writes counter\nwrites 1\n')
  assert.is.not(status, 0)
  assert.match(stderr, '"_total" suffix')
})

test.run()
