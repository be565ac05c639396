import { NODE_VERSION } from '../support/nodes.ts'

/** The requirements that may be missing in CI. A test that is skipped for any other reason fails the run there. */
const ALLOWED = [
  {
    requirement: 'uWebSockets.js',
    applies: NODE_VERSION !== 20 && process.env.EPAXOS_ONLY_UWS !== '1',
    reason: 'on Debian 12 it loads only on Node 20, and with a newer glibc; the gate runs these tests there',
  },
  {
    requirement: 'Linux',
    applies: process.platform !== 'linux',
    reason: 'these tests imitate other platforms with the means of Linux',
  },
  {
    requirement: 'removal of open files',
    applies: process.platform === 'win32',
    reason: 'on Windows, a data directory that is in use cannot be removed or renamed',
  },
  {
    requirement: 'four cores',
    applies: true,
    reason: 'with fewer, three replicas and their client compete for them: a known failure in docs/trust.md',
  },
]

/** Returns why a requirement may be missing in CI; null if it must be available. */
export function whyAllowed(missing: string): string | null {
  return ALLOWED.find(({ requirement, applies }) => applies && requirement === missing)?.reason ?? null
}
