import { suite } from 'uvu'
import { type ChosenServer, chooseServer } from '../../src/consensus/transport/server.ts'
import { canRun, isAvailable } from './requirements.ts'

/** Set by the stage of the gate that repeats tests only to cover uWebSockets.js. */
const isOnlyUws = process.env.EPAXOS_ONLY_UWS === '1' && isAvailable('uWebSockets.js')

/** The servers that run here: node everywhere, and uws if its binary loads. */
const available: readonly ChosenServer[] = [
  ...(isAvailable('uWebSockets.js') ? [await chooseServer('uws')] : []),
  ...(isOnlyUws ? [] : [await chooseServer('node')]),
]

/** Returns the servers on which a test or suite is to run. If uWebSockets.js does not load, it reports a skip. */
export function serversFor(title: string): readonly ChosenServer[] {
  canRun(`${title}, server uws`, 'uWebSockets.js')
  return available
}

/** The default is node, because the timeouts of uWebSockets.js are native: they ignore the time of the fast tier. */
let running = available.at(-1) as ChosenServer

/** The server of the {@link serverSuite} that is running; in other suites node, or uws with `EPAXOS_ONLY_UWS`. */
export function runningServer(): ChosenServer {
  return running
}

type Story = () => unknown

export interface ServerSuite {
  (title: string, story: Story): void
  before(hook: Story): void
  after(hook: Story): void
  run(): void
  /** The server of the test that is running. */
  server(): ChosenServer
}

/** A suite that runs once on each server. */
export function serverSuite(name: string): ServerSuite {
  const suites = serversFor(name).map((server) => {
    const test = suite(`${name}, server ${server.kind}`)
    test.before(() => {
      running = server
    })
    return test
  })
  const each = (title: string, story: Story) => {
    for (const test of suites) test(title, async () => void (await story()))
  }
  return Object.assign(each, {
    before: (hook: Story) => {
      for (const test of suites) test.before(async () => void (await hook()))
    },
    after: (hook: Story) => {
      for (const test of suites) test.after(async () => void (await hook()))
    },
    run: () => {
      for (const test of suites) test.run()
    },
    server: runningServer,
  })
}
