/**
 * A process whose command `poison` fails in the way that KIND names. It prints `poisoned` just before.
 *
 *     poison-child.ts KIND DATA replica PEERS    runs replica 0 until SIGTERM
 *     poison-child.ts KIND DATA backup FILE SKIP
 */
import { writeSync } from 'node:fs'
import { backUpSurvivor, Replica } from '../../../../src/index.ts'
import { overflow, poisonMachine } from './poison-machine.ts'

const [kind, data, action, target, ...skip] = process.argv.slice(2) as [string, string, string, string, ...string[]]

const print = (line: string) => void writeSync(1, `${line}\n`)

const machine = poisonMachine(() => {
  print('poisoned')
  if (kind === 'throws') overflow()
  const kept: number[][] = []
  while (kind === 'exhausts the heap') kept.push(new Array(1 << 16).fill(0))
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
})

if (action === 'backup') print(JSON.stringify((await backUpSurvivor({ data, file: target, machine, skip })).mayBeLost))
else {
  const log = (_: object, message: string) => print(message)
  const logger = { info: log, warn: log, error: log }
  const onFailure = () => process.exit(1)
  const replica = await Replica.open({ id: 0, peers: target.split(','), data, machine, logger, onFailure })
  process.once('SIGTERM', () => void replica.close())
  await replica.ready()
  await replica.call('set', 'before', 1)
  print('written')
}
