import type { ReplicaStatus } from './wire.ts'

/** A follower reports to every member once a second. It is missing if none has had a report for this long. */
const MISSING_MS = 5000

export interface ShownFollower {
  readonly name: string
  /** The id of the member that it follows; null if none of these members is its source. */
  readonly source: number | null
  /** Its lag in ms; null while it loads. */
  readonly ageMs: number | null
  /** For a missing follower, `last seen 20 s ago`; otherwise null. */
  readonly missing: string | null
}

/** Lists the followers that any of these members reports: each as its source sees it, if that is among them. */
export function followersIn(members: readonly Pick<ReplicaStatus, 'id' | 'followers'>[]): ShownFollower[] {
  const reports = members.flatMap(({ id, followers = [] }) =>
    followers.map(({ name, ageMs, isStreaming, lastSeenMs }) => {
      const missing = lastSeenMs < MISSING_MS ? null : `last seen ${Math.round(lastSeenMs / 1000)} s ago`
      return { name, ageMs, lastSeenMs, missing, source: isStreaming && missing === null ? id : null }
    }),
  )
  reports.sort((a, b) => a.lastSeenMs - b.lastSeenMs)
  return [...Map.groupBy(reports, ({ name }) => name).values()]
    .flatMap((ofName) => {
      const streaming = ofName.filter(({ source }) => source !== null)
      return streaming.length > 0 ? streaming : ofName.slice(0, 1)
    })
    .sort((a, b) => a.name.localeCompare(b.name) || Number(a.source) - Number(b.source))
}

export const NOT_RESPONDING = 'is not responding, and will be forgotten after 10 minutes'
