/**
 * The credentials of this tab. They survive a reload, but not a visit to another page: each replica is an origin of its
 * own, so signing out at one could not reach the dashboards that the tab's history holds.
 */

/** The keys in `sessionStorage`. */
const SECRET = 'epaxos-secret'
const NOTICE = 'epaxos-notice'

const LEFT = 'You were signed out when you left this page.'

let isEnding = false

/** Returns why the previous session has ended; empty if it has not. */
export function startSession(hasUnsavedEdits: () => boolean): string {
  addEventListener('pageshow', ({ persisted }) => persisted && hasSecret() && endSession(LEFT))
  addEventListener('beforeunload', (event) => !isEnding && hasUnsavedEdits() && event.preventDefault())
  const notice = sessionStorage.getItem(NOTICE) ?? ''
  sessionStorage.removeItem(NOTICE)
  const [navigation] = performance.getEntriesByType('navigation') as PerformanceNavigationTiming[]
  if (navigation?.type === 'reload' || !hasSecret()) return notice
  forgetSecret()
  return LEFT
}

/** Signs out, and reloads the page, so that nothing remains of what the user has seen or typed. */
export function endSession(notice: string): void {
  if (isEnding) return
  isEnding = true
  forgetSecret()
  sessionStorage.setItem(NOTICE, notice)
  document.body.hidden = true
  location.reload()
}

export function signIn(secret: string): void {
  sessionStorage.setItem(SECRET, secret)
}

export function forgetSecret(): void {
  sessionStorage.removeItem(SECRET)
}

/** Empty for none. */
export function secret(): string {
  return sessionStorage.getItem(SECRET) ?? ''
}

export function hasSecret(): boolean {
  return secret() !== ''
}
