import { suite } from 'uvu'
import { checkDegraded } from './degraded.ts'

const test = suite('the cost of a slow member or a bad link')

test('a target with a slow disk is replaced', () => checkDegraded(3, { kind: 'disk', member: 0, ms: 500 }))

test('a target with a slow process is replaced', () => checkDegraded(3, { kind: 'cpu', member: 0, ms: 300 }))

test('a member that loses a link does not become the target', () =>
  checkDegraded(3, { kind: 'cut', member: 1, peer: 2 }))

test('a target with a flapping link stays replaced', () =>
  checkDegraded(3, { kind: 'flap', member: 0, peer: 2, ms: 2000 }))

test.run()
