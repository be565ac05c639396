/**
 * One node for Maelstrom, on stdin and stdout: `main.ts [--engine wasm|reference] [--request-timeout-ms N]`. Exits with
 * 0 when it is stopped, and with 1 when an invariant broke or a flag is invalid.
 *
 * It runs the production core, engine, execution and codec, and keeps nothing on disk: after a kill, the nodes that
 * knew it ignore it. `cas` with `create_if_not_exists` is not supported. test/README.md has the commands.
 */
import { parseArgs } from 'node:util'
import { catchSignals } from '../../../src/cli/base/stop.ts'
import { runMaelstrom } from './node.ts'

const { values } = parseArgs({
  options: {
    engine: { type: 'string', default: 'wasm' },
    'request-timeout-ms': { type: 'string', default: '2000' },
  },
})
const { engine } = values
const requestTimeoutMs = Number(values['request-timeout-ms'])
if (engine !== 'wasm' && engine !== 'reference') throw new Error('--engine must be wasm or reference')
if (!(Number.isInteger(requestTimeoutMs) && requestTimeoutMs > 0)) {
  throw new Error('--request-timeout-ms must be a positive integer')
}

catchSignals(0, false)
process.exitCode = await runMaelstrom({ engine, requestTimeoutMs })
