import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Core } from '../../../src/core/protocol/core.ts'
import { Tour } from '../../../src/tools/playground/chapters/tour.ts'
import { statusOf } from '../../../src/tools/playground/status.ts'

const test = suite('the status of a run')
const tour = new Tour({ present: Core, old: Core })

const STATUSES = {
  'run-3_p0.k.v_s1': null,
  'run-3_p0.k.v_s9': 'All commands have executed. Write something.',
  'run-3_p0.k.v_c0_s30': 'All commands have executed on the running replicas. Write something.',
  'run-3_p0.k.v_s9_c0_c1':
    'All commands have executed on the running replicas. Restart replicas 0 and 1 to regain a majority.',
  'run-3_p0.k.v_x1_x2_c0': /^A crash erased 0\.1 \(put k v\) before any disk had it/,
  'run-3_p0.k.v_s1_x1_x2_c0_r0_s40': /^Nothing is left to execute\. Recovery has replaced 0\.1 .* had no effect/,
  'run-3_p0.k.a_p0.k.b_x1_x2_c0_r0_s40_p0.k.c_c1_s40': /^Nothing is left to execute\./,
  'run-3_p1.k.a_x2_x1_p1.k.b_c0_p2.k.c_s22': /1\.1, 2\.1, and 1\.2 .* number after the dot: put k a, then put k c,/,
  'run-3_c2_p0.k.v_s9_c0_c1_r2': 'No running replica knows 0.1 (put k v). Restart replicas 0 and 1 to continue.',
  'run-3_p0.k.a_s9_n1.k_p1.k.b_s30_g2.k_s9':
    /1\.2 \(put k b\) executed last, because it depends on 1\.1 \(increment k\).* agree: k is “b”\./,
  'run-3_p0.k.a_p1.j.b_g2.k_s40': 'All commands have executed. Write something.',
  'run-3_c1_c2_p0.k.v_s1': 'Without a majority, 0.1 (put k v) cannot finish. Restart replicas 1 and 2.',
  'run-3_p0.k.v_w1_s50': 'A message waits for you under “Messages in flight”. Press Deliver, or Drop.',
}

for (const [link, expected] of Object.entries(STATUSES)) {
  test(link, async () => {
    assert.is(await tour.open(link), null)
    const status = statusOf(tour.run.world)
    if (expected instanceof RegExp) assert.match(status ?? '', expected)
    else assert.is(status, expected)
  })
}

test('a slot whose command a crash has erased shows the command that reuses it', async () => {
  assert.is(await tour.open('run-3_p0.k.a_p0.k.b_x1_x2_c0_r0_s40_p0.k.c_s40'), null)
  assert.equal(tour.run.world.commandOf('0.2'), { kind: 'put', key: 'k', value: 'c' })
})

test.run()
