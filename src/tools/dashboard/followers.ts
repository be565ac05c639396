import type { ReplicaStatus } from './wire.ts'

export interface ShownFollower {
  readonly name: string
  /** The id of the member that it follows; null if none of these members is its source. */
  readonly source: number | null
  /** Its lag in ms; null while it loads. */
  readonly ageMs: number | null
}

/** Lists the followers that any of these members reports: each as its source sees it, if that is among them. */
export function followersIn(members: readonly Pick<ReplicaStatus, 'id' | 'followers'>[]): ShownFollower[] {
  const reports = members.flatMap(({ id, followers = [] }) =>
    followers.map(({ name, ageMs, isStreaming }) => ({ name, ageMs, source: isStreaming ? id : null })),
  )
  return [...Map.groupBy(reports, ({ name }) => name).values()]
    .flatMap((ofName) => {
      const streaming = ofName.filter(({ source }) => source !== null)
      return streaming.length > 0 ? streaming : ofName.slice(0, 1)
    })
    .sort((a, b) => a.name.localeCompare(b.name))
}
