/** Why a replica serves no clients. Code decides by the `kind`; the `text` is only for logs and responses. */
export interface NotReady {
  readonly kind:
    | 'waiting' // A learner is waiting to be added, or to bootstrap.
    | 'joining' // A learner is receiving the state.
    | 'removed'
    | 'replaying'
    | 'bootstrapping'
    | 'changing' // The epoch is ending.
    | 'closed'
    | 'failed'
    | 'outvoted'
    | 'disk full'
    | 'disk hung'
    | 'no quorum'
    | 'paused' // A long pause or a long command has ended, and its outage has not begun yet.
    | 'needs checkpoint'
    | 'recovering' // Own instances from before the restart are not committed yet.
    | 'catching up'
    | 'lagging'
  readonly text: string
}

export const DISK_FULL: NotReady = { kind: 'disk full', text: 'the disk is full' }

export const LAGGING: NotReady = {
  kind: 'lagging',
  text: 'lagging: execution does not keep up with a majority of the members',
}

/** Whether a replica that is not ready for this reason can still propose and execute, although slowly. */
export function isOnlyBehind({ kind }: NotReady): boolean {
  return kind === 'lagging' || kind === 'catching up'
}
