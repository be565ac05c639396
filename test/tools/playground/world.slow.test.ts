import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MessageType } from '../../../src/core/protocol/messages.ts'
import { type Action, MAX_ACTIONS } from '../../../src/tools/playground/actions.ts'
import { order, results, values } from '../../../src/tools/playground/chapters/claims.ts'
import { MAX_TEXT } from '../../../src/tools/playground/command.ts'
import { MAX_COMMANDS, type PlaygroundRun } from '../../../src/tools/playground/run.ts'
import { statusOf } from '../../../src/tools/playground/status.ts'
import type { World } from '../../../src/tools/playground/world.ts'
import { Random } from '../../support/random.ts'
import { reduced } from '../../support/volumes.ts'
import { act, begin, get, increment, propose, put, settle } from './worlds.ts'

const test = suite('the playground')

const STEP: Action = { kind: 'step' }

for (const replicas of [3, 5] as const) {
  test(`commands at all ${replicas} replicas complete, in one order where they conflict`, async () => {
    const run = await begin(replicas)
    for (const { id } of run.world.replicas) act(run, propose(id, increment('n')))
    settle(run)
    act(run, propose(1, get('n')), propose(2, put('word', 'ö')))
    settle(run)
    const counted = run.world.requests.slice(0, replicas).map(({ result }) => Number(result))
    assert.equal(
      counted.sort(),
      Array.from({ length: replicas }, (_, i) => i + 1),
    )
    assert.is(run.world.requests[replicas]?.result, `${replicas}`)
    assert.is(values(run.world, 'word'), Array(replicas).fill('ö').join(' '))
    assert.is(
      new Set(
        order(run.world)
          .split(' ')
          .map((names) => names.split(',').slice(0, replicas).join()),
      ).size,
      1,
    )
  })
}

test('a message that is dropped is sent again, and one that is delayed arrives when the reader says so', async () => {
  const run = await begin()
  act(run, propose(0, put('k', 'v')), { kind: 'drop', message: 1 }, { kind: 'hold', message: 2 })
  act(run, STEP, STEP)
  assert.ok(run.world.messages.has(2))
  assert.is(results(run.world), 'waits')
  act(run, { kind: 'deliver', message: 2 })
  settle(run)
  assert.is(values(run.world, 'k'), 'v v v')
})

test('manual delivery holds messages, and automatic delivery releases them', async () => {
  const run = await begin()
  act(run, { kind: 'by-hand' }, propose(0, put('k', 'v')), STEP, STEP)
  assert.is(run.world.messages.get(1)?.message.type, MessageType.preAccept)
  act(run, { kind: 'by-itself' })
  settle(run)
  assert.is(values(run.world, 'k'), 'v v v')
})

test('a crash loses what was not on the disk, and a restart finds the rest', async () => {
  const run = await begin()
  act(run, { kind: 'by-hand' }, propose(0, put('k', 'v')), { kind: 'deliver', message: 1 })
  const [, one] = run.world.replicas
  assert.ok(one?.known.has('0.1'))
  act(run, { kind: 'crash', replica: 1 }, { kind: 'restart', replica: 1 })
  assert.not.ok(one?.known.has('0.1'), 'it was not written yet')
  act(run, { kind: 'deliver', message: 2 }, STEP, { kind: 'crash', replica: 2 }, { kind: 'restart', replica: 2 })
  assert.is(run.world.replicas[2]?.known.get('0.1')?.phase, 'preaccepted')
  act(run, { kind: 'by-itself' })
  settle(run)
  assert.is(values(run.world, 'k'), 'v v v')
})

test('without a majority no write completes; with one, the run continues', async () => {
  const run = await begin()
  act(run, { kind: 'crash', replica: 0 }, { kind: 'crash', replica: 1 }, propose(2, put('k', 'v')))
  while (!run.world.isStuck) act(run, STEP)
  assert.is(results(run.world), 'waits')
  const { length } = run.actions
  act(run, STEP, STEP)
  assert.is(run.actions.length, length, 'nothing happens by itself any more')
  act(run, { kind: 'restart', replica: 0 })
  settle(run)
  assert.is(results(run.world), 'done')
})

/** Whatever a reader may do, drawn at random. */
function anything(run: PlaygroundRun, random: Random): Action {
  const { world } = run
  const replica = random.below(world.replicas.length)
  const message = [...world.messages.keys()][random.below(world.messages.size)] ?? 0
  const [row = 0, slot = 0] = ([...(world.replicas[replica]?.known.keys() ?? [])].at(-1) ?? '').split('.').map(Number)
  const actions: Action[] = [
    propose(replica, [increment('n'), put('n', `${replica}`), get('n'), increment('m')][random.below(4)] ?? get('n')),
    ...[{ kind: 'deliver', message } as const, { kind: 'hold', message } as const, { kind: 'drop', message } as const],
    ...[{ kind: 'crash', replica } as const, { kind: 'restart', replica } as const],
    { kind: 'recover', replica, row, slot },
    ...Array<Action>(8).fill(STEP),
  ]
  return actions[random.below(actions.length)] as Action
}

/** A run that does not continue must say why, and may claim to be finished only if it is. */
function assertStatus(world: World, about: string): void {
  const status = statusOf(world)
  if (status === null) return assert.ok(world.requests.length === 0 || !(world.isSettled || world.isStuck), about)
  assert.not.match(status, / {2}| \./, about)
  if (!status.startsWith('All commands have executed')) return
  for (const { executed, known } of world.replicas.filter(({ up }) => up)) {
    for (const name of world.requests.map(({ row, slot }) => `${row}.${slot}`))
      assert.ok(executed.includes(name) && !known.get(name)?.isNoop, about)
  }
}

test('whatever a reader does, the replicas agree in the end; the same actions give the same run', async () => {
  const seed = Number(process.env.EPAXOS_SEED ?? Date.now() % 1e9)
  const random = new Random(seed)
  const run = await begin()
  for (let round = 0; round < reduced(15, 2); round++) {
    run.replace([])
    for (let i = 0; i < 80; i++) {
      run.do(anything(run, random))
      assertStatus(run.world, `EPAXOS_SEED=${seed}, round ${round}`)
    }
    for (const { id, up } of run.world.replicas) if (!up) act(run, { kind: 'restart', replica: id })
    act(run, { kind: 'by-itself' })
    settle(run)
    const { replicas, history } = run.world
    const about = `EPAXOS_SEED=${seed}, round ${round}`
    assert.ok(
      replicas.every(({ failure }) => failure === null),
      about,
    )
    assert.is(new Set(values(run.world, 'n').split(' ')).size, 1, about)
    assert.is(new Set(values(run.world, 'm').split(' ')).size, 1, about)
    const link = run.actions
    run.replace(link)
    assert.equal(run.world.history.events, history.events, about)
  }
})

test('undo reverts only the last action', async () => {
  const run = await begin()
  act(run, propose(0, put('k', 'v')), STEP, STEP)
  const { history, nowMs } = run.world
  act(run, { kind: 'crash', replica: 0 })
  run.undo()
  assert.ok(run.world.replicas[0]?.up)
  assert.equal([run.world.history.events, run.world.nowMs], [history.events, nowMs])
  run.undo(100)
  assert.equal([run.actions.length, run.world.requests.length], [0, 0])
})

test('an impossible action reports a reason, and changes nothing', async () => {
  const run = await begin()
  const whyNot = (action: Action) => run.do(action) ?? 'done'
  assert.match(whyNot({ kind: 'deliver', message: 1 }), /no longer in flight/)
  assert.match(whyNot({ kind: 'restart', replica: 0 }), /is running/)
  assert.match(whyNot({ kind: 'recover', replica: 0, row: 1, slot: 1 }), /nothing to recover/)
  assert.match(whyNot(propose(0, put('', 'v'))), /at least one character/)
  assert.match(whyNot(propose(0, put('k', 'v'.repeat(MAX_TEXT + 1)))), /at most/)
  assert.match(whyNot(propose(0, put('\ud800', 'v'))), /not valid Unicode/)
  act(run, { kind: 'crash', replica: 0 })
  assert.match(whyNot(propose(0, put('k', 'v'))), /is down/)
  assert.is(run.actions.length, 1)
})

test('a run has limits on commands and actions', async () => {
  const run = await begin()
  for (let i = 0; i < MAX_COMMANDS; i++) act(run, propose(i % 3, increment('n')))
  assert.match(run.do(propose(0, get('n'))) ?? '', /at most 40 commands/)
  settle(run)
  assert.is(values(run.world, 'n'), '40 40 40')
  while (run.actions.length < MAX_ACTIONS) act(run, { kind: 'by-hand' })
  assert.match(run.do({ kind: 'by-hand' }) ?? '', /at most 500 actions/)
})

test.run()
