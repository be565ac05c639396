/** The requirements that may be missing in CI. A test that is skipped for any other reason fails the run there. */
const ALLOWED = [
  {
    requirement: 'uWebSockets.js',
    applies: process.env.EPAXOS_ONLY_UWS !== '1',
    reason: 'it is optional, and `npm run uws` installs it; the gate runs these tests on Node 24',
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
    reason: 'with fewer, three replicas and their client compete for them: a known failure in docs/guarantees.md',
  },
]

/** Returns why a requirement may be missing in CI; null if it must be available. */
export function whyAllowed(missing: string): string | null {
  return ALLOWED.find(({ requirement, applies }) => applies && requirement === missing)?.reason ?? null
}
