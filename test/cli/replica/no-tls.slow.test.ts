import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { requiring } from '../../support/requirements.ts'
import { sideBySide } from '../../support/side-by-side.ts'
import { HANG_MS } from '../../support/until.ts'

const test = sideBySide('listening beyond loopback without TLS', 2)

/** A network and processes of its own, which end with it. Needs root. */
const NAMESPACES = ['--net', '--pid', '--fork', '--kill-child']

for (const [scenario, title] of Object.entries({
  refused: 'a new cluster is refused at each start, whichever port is beyond loopback',
  existing: 'an existing cluster restarts, adds a member and replaces a lost disk without --no-tls',
  restored: 'a restored cluster is a new one',
  library: 'the library refuses a new cluster and its servers, unless tls is false',
})) {
  requiring(
    test,
    'network namespaces',
    'process namespaces',
  )(title, async () => {
    const node = [process.execPath, ...process.execArgv, join(import.meta.dirname, 'beyond-loopback.ts'), scenario]
    await promisify(execFile)('unshare', [...NAMESPACES, ...node], { timeout: HANG_MS, killSignal: 'SIGKILL' })
  })
}

test.run()
