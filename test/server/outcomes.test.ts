import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { errorOf, Status } from '../../src/consensus/execution/results.ts'
import { ErrorCode, reasonOf } from '../../src/core/base/errors.ts'
import {
  CommandExit,
  commandExit,
  ERROR_MAPPINGS,
  ReplicaExit,
  replicaExit,
  UNKNOWN_STATUS,
} from '../../src/server/outcomes.ts'
import { failureOf, ResultOutcome } from '../../src/store/encoding/command-results.ts'

const test = suite('HTTP statuses and exit codes')

test('each code is mapped, and codes with the same HTTP status have the same exit code', () => {
  assert.equal(Object.keys(ERROR_MAPPINGS).sort(), Object.values(ErrorCode).sort())
  for (const [code, { status, command }] of Object.entries(ERROR_MAPPINGS)) {
    assert.is(commandExit(status), command, code)
    assert.is.not(status, UNKNOWN_STATUS, `${code}: a status that says "refused"`)
  }
  assert.is(commandExit(UNKNOWN_STATUS), CommandExit.unknown)
  assert.is(commandExit(599), CommandExit.refused)
})

test('the reason of a connection that failed at several addresses is that of each', () => {
  assert.is(reasonOf(new Error('refused')), 'refused')
  assert.is(reasonOf(new AggregateError([new Error('no ::1'), new Error('no 127.0.0.1')])), 'no ::1, no 127.0.0.1')
})

test('a replica exits with the code of its error; an unknown error counts as a bug', () => {
  assert.is(replicaExit({ code: ErrorCode.corrupt }), ReplicaExit.storage)
  assert.is(replicaExit({ code: ErrorCode.refusedByPeers }), 5)
  assert.is(replicaExit({ code: ErrorCode.removed }), 5)
  assert.is(replicaExit({ code: 'EADDRINUSE' }), ReplicaExit.configuration)
  assert.is(replicaExit(new Error('?')), ReplicaExit.internal)
})

const output = (status: Status, how = {}): string => {
  const error = errorOf(status, how)
  return error === null ? 'done' : `${error.code} ${error.outcome}`
}

test('a command without a result is unknown, unless no other copy can have been applied', () => {
  assert.is(output(Status.kept), 'done')
  assert.is(output(Status.expired), 'session_expired unknown')
  assert.is(output(Status.expired, { once: true }), 'session_expired refused')
  assert.is(output(Status.refused), 'busy unknown')
  assert.is(output(Status.refused, { once: true }), 'busy refused')
  assert.is(output(Status.gone, { once: true }), 'result_gone unknown')
})

test('a result beyond the reply budget is refused only for a read, which can be retried', () => {
  assert.is(output(Status.omitted, { once: true }), 'too_large unknown')
  assert.is(output(Status.omitted, { onlyReads: true }), 'too_large refused')
  assert.is(output(Status.crowded, { once: true }), 'busy unknown')
  assert.is(output(Status.crowded, { onlyReads: true }), 'busy refused')
})

test('a command that the key-value store rejects is definitely not applied', () => {
  const codes = [ResultOutcome.notCounter, ResultOutcome.tooLarge, ResultOutcome.invalid].map((outcome) =>
    failureOf(outcome),
  )
  assert.equal(
    codes.map((error) => `${error?.code} ${error?.outcome}`),
    ['not_counter refused', 'too_large refused', 'bad_command refused'],
  )
  for (const outcome of [ResultOutcome.done, ResultOutcome.absent, ResultOutcome.unmet])
    assert.is(failureOf(outcome), null)
})

test.run()
