import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { PlanResult } from '../../../src/cli/tools/plan.ts'
import { runCli, withFolder } from '../../support/cli.ts'
import { some } from '../../support/volumes.ts'

const test = suite('epaxos plan')

const CLIENTS = 'us-east-1,eu-west-1,ap-northeast-1'

test('finds the best three and the best five regions of a cloud by itself, as JSON', async () => {
  const { code, stdout, stderr } = await runCli(['plan', 'aws', '--clients', CLIENTS, '--json'])
  assert.is(code, 0, stderr)
  const { clients, plans } = JSON.parse(stdout) as PlanResult
  assert.equal(clients, CLIENTS.split(','))
  assert.equal(
    plans.map(({ sites, mayFail, down, leaders }) => [sites.length, mayFail, down.length, leaders.length]),
    [
      [3, 1, 3, 3],
      [5, 2, 5, 5],
    ],
  )
  for (const plan of plans) {
    for (const other of [...plan.others, ...plan.leaders, plan.mencius]) assert.ok(plan.mean <= 1.02 * other.mean)
    assert.equal(
      plan.clients.map(({ writes }) => writes[0]?.acknowledged.median),
      plan.medians,
    )
  }
})

test('a follower has a lag of one way, and changes no other latency', async () => {
  const planWith = async (...flags: string[]) => {
    const { stdout } = await runCli(['plan', 'aws', '--sites', 'us-east-1,us-east-2,eu-west-1', '--json', ...flags])
    return (JSON.parse(stdout) as PlanResult).plans[0]
  }
  const [alone, followed] = await Promise.all([planWith(), planWith('--followers', 'ap-southeast-2')])
  assert.equal(followed?.medians, alone?.medians)
  const { source = '', lagMs = 0, writeMs = 0 } = followed?.followers[0] ?? {}
  assert.match(source, 'us-east')
  assert.ok(lagMs > 90 && lagMs < 115 && writeMs > 2 * lagMs, `${lagMs} ${writeMs}`)
})

test('judges given sites of an own table, as text', () =>
  withFolder(async (cwd) => {
    const roundTripMs = [
      [0, 20, 60],
      [20, 0, 50],
      [60, 50, 0],
    ]
    writeFileSync(join(cwd, 'table.json'), JSON.stringify({ regions: ['Oslo', 'Rome', 'Cairo'], roundTripMs }))
    const args = ['plan', '--regions', 'table.json', '--sites', 'Oslo,Rome,Cairo', '--flush-ms', '0']
    const { code, stdout, stderr } = await runCli(args, { cwd })
    assert.is(code, 0, stderr)
    assert.match(
      stdout,
      /^3 replicas: Oslo, Rome, Cairo\nWrite latency: 30 ms on average, 50 ms at worst \(from Cairo\)\.\n/,
    )
    assert.match(stdout, /^Cairo +Cairo +50 +\d+ +\d+ +\d+$/m)
    assert.match(stdout, /^Rome is down +67 +80 +60 +80 +60$/m)
    assert.match(stdout, /^a leader in Cairo \(Multi-Paxos\) +87 +110 +110 +100 +50$/m)
  }))

const WRONG = [
  [['plan'], /^epaxos: name a cloud \(aws, gcp, ibm\), or your own table with --regions FILE\n/],
  [['plan', 'azure'], /^epaxos: unknown cloud azure: must be one of aws, gcp, ibm\n/],
  [['plan', 'aws', '--regions', 'x.json'], /^epaxos: aws and --regions are mutually exclusive\n/],
  [['plan', '--regions', 'nothing.json'], /^epaxos: --regions: ENOENT/],
  [['plan', 'aws', '--clients', 'us-east1'], /^epaxos: unknown region us-east1; the closest names are us-east-1, /],
  [['plan', 'aws', '--sites', 'us-east-1,us-east-2'], /^epaxos: --sites must name 3 to 9 regions, got 2\n/],
  [
    ['plan', 'aws', '--replicas', '3', '--sites', 'us-east-1,us-east-2,us-west-1'],
    /^epaxos: --sites and --replicas are mutually exclusive\n/,
  ],
  [['plan', 'aws', '--replicas', '2'], /^epaxos: --replicas must be an integer from 3 to 9, got 2\n/],
] as const

test('reports an invalid command line, with exit code 2', async () => {
  for (const [args, why] of some('wrong command lines of plan', WRONG, 3)) {
    const { code, stdout, stderr } = await runCli(args)
    assert.is(code, 2, args.join(' '))
    assert.match(stderr, why)
    assert.is(stdout, '')
  }
})

test.run()
