import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { quorums } from '../../../core/protocol/quorums.ts'
import type { Clock } from '../../base/clock.ts'
import { parseAddress } from '../../transport/links.ts'
import type { Claim, Identity, MemberIdentity } from '../../transport/transport.ts'
import type { Logger } from '../base/logger.ts'

/**
 * How long a replica listens before it bootstraps a single-member cluster. A member of an existing cluster dials it at
 * least once in this time, even if its previous dial had to time out.
 */
export const LISTEN_MS = 3000

/** A member that has not dialled for this long is considered gone. */
const GONE_MS = 10_000

/** The warning about a lost directory says how many members are up. It waits this long for all of them to dial. */
const SETTLED_MS = 2500

const POLL_MS = 100

/** How a replica behaves while its data directory belongs to no cluster. */
export interface BootstrapRules {
  /** The identity with which the replica bootstraps; null if it only waits to be added. */
  readonly initialMember: MemberIdentity | null
  /** Whether the replica stops, instead of waiting, if a cluster lists it with a different directory. */
  readonly exits: boolean
  /** Why the replica must not bootstrap. Its start fails with this, unless an existing cluster contacts it. */
  readonly refusal?: Error
}

/** Returns the identity as that of a member; null for a learner, which waits to be added to a cluster. */
export function asMember(identity: Identity): MemberIdentity | null {
  const { members } = identity
  return members === null ? null : { ...identity, members }
}

/**
 * Returns the initial identity of a replica with a new directory. It starts as a learner if it must not bootstrap, or
 * if it is the only initial member, whose bootstrap would finish before an existing cluster could dial it. A single
 * replica on port 0 need not wait, because no cluster can know its address.
 */
export function firstOf(identity: Identity, { initialMember, refusal }: BootstrapRules): Identity {
  const isAlone = initialMember?.members.members.length === 1 && parseAddress(initialMember.address).port !== 0
  return initialMember === null || isAlone || refusal !== undefined ? { ...identity, members: null, id: -1 } : identity
}

export interface BootstrapGuardOptions extends BootstrapRules {
  /** The peer address of this replica. */
  readonly address: string
  /** `bootstrap` enters the bootstrap. `wait` leaves it, to wait until the replica is added to a cluster. */
  readonly bootstrap: () => void
  readonly wait: () => void
  /** Whether a member is sending the state to this replica, or has sent it. The replica then must not bootstrap. */
  readonly isLearning: () => boolean
  readonly clock: Clock
  readonly logger: Logger
  readonly failed: (error: Error) => void
}

/** A member that dials this replica. */
interface Dialler {
  readonly claim: Claim
  /** The id under which the member dials this replica. */
  readonly as: number
  readonly atMs: number
  /**
   * The number of dials under that id. A member that is about to add this replica dials at most twice, so only a third
   * dial shows that the cluster lists this replica as a member.
   */
  readonly times: number
}

/**
 * A replica with a new directory cannot know whether it is new or has lost its disk (protocol.md §9). So it does not
 * bootstrap while a bootstrapped cluster of the same name dials it as a member: it waits to be added to that cluster.
 */
export class BootstrapGuard {
  readonly #options: BootstrapGuardOptions
  /** The members that have dialled, by id. */
  readonly #diallers = new Map<number, Dialler>()
  #waits = false
  /** When this replica started to wait or was last dialled by a member. */
  #lastContactMs = 0
  #wasDialled = false
  #firstMs = 0
  #loggedReason = ''
  #stopped = false
  #stopTimer = () => {}
  readonly #contact = Promise.withResolvers<void>()

  constructor(options: BootstrapGuardOptions) {
    this.#options = options
  }

  /** @param waits whether the replica starts by waiting instead of bootstrapping */
  begin(waits: boolean): void {
    this.#lastContactMs = this.#options.clock.now()
    if (waits) this.#wait()
  }

  /** Resolves once a cluster has contacted this replica, or it closes. Rejects with the `refusal` of the rules. */
  get contacted(): Promise<void> {
    return this.#contact.promise
  }

  #wait(): void {
    this.#waits = true
    if (!this.#stopped) this.#stopTimer = this.#options.clock.every(POLL_MS, () => this.#poll())
  }

  /** Called when the replica has become a member, or closes. */
  stop(): void {
    this.#stopped = true
    this.#contact.resolve()
    this.#stopTimer()
  }

  /** Called when a member of a bootstrapped cluster dials this replica under the id `as`. */
  dialled({ claim, as }: Pick<Dialler, 'claim' | 'as'>): void {
    const { clock, exits, wait, failed } = this.#options
    const before = this.#diallers.get(claim.id)
    const atMs = clock.now()
    this.#lastContactMs = atMs
    if (!this.#wasDialled) this.#firstMs = atMs
    this.#wasDialled = true
    this.#contact.resolve()
    // A change that adds this replica dials it under a higher id than before.
    const isChange = before !== undefined && this.#isHere(before) && before.as < as
    if (!isChange) this.#diallers.set(claim.id, { claim, as, atMs, times: before?.as === as ? before.times + 1 : 1 })
    if (exits && this.#isSure(this.#diallers.get(claim.id))) {
      failed(
        new EpaxosError(ErrorCode.refusedByPeers, this.reason ?? 'an existing cluster lists this replica as a member'),
      )
    } else if (!this.#waits) {
      this.#wait()
      wait()
    }
  }

  /** The not-ready reason and its remedy; null if no member is known to dial this replica and it does not bootstrap. */
  get reason(): string | null {
    const { initialMember, address } = this.#options
    const diallers = [...this.#diallers.values()].filter((one) => this.#isSure(one) && this.#isHere(one))
    const latest = diallers.sort((a, b) => b.claim.epoch - a.claim.epoch)[0]
    if (latest === undefined) return initialMember === null ? null : this.#silence
    const { as, claim } = latest
    const { replicas, epoch, clientUrl } = claim
    const at = clientUrl === '' ? '' : ` --url ${clientUrl}`
    const what = `an existing cluster lists this replica as member ${as}, but its data directory is lost`
    const how = `run \`epaxos members replace ${as}${at}\` (or \`members add ${address}\` if ${as} was removed)`
    const here = diallers.filter((one) => one.claim.epoch === epoch).length
    const { slow } = quorums(replicas)
    if (here >= slow) return `${what}: ${how}`
    const few = `that needs ${slow} of the ${replicas} members, and ${here} ${here === 1 ? 'is' : 'are'} up`
    return `${what}: ${how}; ${few}: if the other disks are permanently lost, see \`epaxos restore --from-survivor\``
  }

  get #silence(): string {
    if (!this.#wasDialled)
      return `bootstrap: listening for ${LISTEN_MS / 1000} s in case this replica belongs to an existing cluster`
    return 'an existing cluster contacted this replica and has gone silent: waiting for it instead of bootstrapping'
  }

  #isSure(dialler: Dialler | undefined): boolean {
    return dialler !== undefined && dialler.times > 2
  }

  #isHere({ atMs }: Dialler): boolean {
    return this.#options.clock.now() - atMs < GONE_MS
  }

  #poll(): void {
    const { initialMember, clock, logger, bootstrap, isLearning, refusal } = this.#options
    const nowMs = clock.now()
    if (isLearning()) this.#lastContactMs = nowMs
    const silentMs = nowMs - this.#lastContactMs
    const { reason } = this
    // Delay the warning until all live members have dialled.
    if (this.#wasDialled && nowMs - this.#firstMs > SETTLED_MS && reason !== null && reason !== this.#loggedReason) {
      this.#loggedReason = reason
      logger.warn({}, reason)
    }
    if (initialMember === null || isLearning() || silentMs < (this.#wasDialled ? GONE_MS : LISTEN_MS)) return
    if (refusal !== undefined) return this.#contact.reject(refusal)
    // A cluster of one would serve clients at once, beside the cluster that has dialled. A larger cluster needs all its
    // members for the bootstrap, and any of them that has kept its disk refuses this replica.
    if (this.#wasDialled && initialMember.members.members.length === 1) return
    this.#waits = false
    this.#stopTimer()
    this.#diallers.clear()
    bootstrap()
  }
}
