import { EpaxosError, ErrorCode } from '../../errors.ts'
import { quorums } from '../../protocol/quorums.ts'
import { parseAddress } from '../../transport/links.ts'
import type { Claim, Identity, MemberIdentity } from '../../transport/transport.ts'
import type { Clock } from '../clock.ts'
import type { Logger } from '../logger.ts'

/**
 * A replica that would found a cluster of its own listens for so long first: a member dials the others at least once in
 * this time, also where the dial before had to time out.
 */
export const LISTEN_MS = 3000

/** After so long without a dial the members are gone. */
const GONE_MS = 10_000

/** By then all members that are there have dialled twice. */
const SETTLED_MS = 2500

const POLL_MS = 100

/** What a replica does whose directory belongs to no cluster yet. */
export interface BootstrapRules {
  /** As whom it founds a cluster; null if it only waits until one takes it in. */
  readonly initialMember: MemberIdentity | null
  /** It ends, instead of waiting, if a cluster knows it with another directory. */
  readonly exits: boolean
}

/** Null for a joiner. */
export function asMember(identity: Identity): MemberIdentity | null {
  const { members } = identity
  return members === null ? null : { ...identity, members }
}

/**
 * As whom a replica with a new directory begins: it waits if it is not to found a cluster, or would do so alone, and at
 * once. At port 0 nobody can ever have reached it.
 */
export function firstOf(identity: Identity, { initialMember }: BootstrapRules): Identity {
  const isAlone = initialMember?.members.members.length === 1 && parseAddress(initialMember.address).port !== 0
  return initialMember === null || isAlone ? { ...identity, members: null, id: -1 } : identity
}

export interface BootstrapGuardOptions extends BootstrapRules {
  /** Where the members reach it. */
  readonly address: string
  /** Takes part in the founding from now on; or does not any more, and waits until a cluster takes it in. */
  readonly bootstrap: () => void
  readonly wait: () => void
  /** Whether a member gives this replica the state, or has given it: with that it must not found a cluster. */
  readonly isLearning: () => boolean
  readonly clock: Clock
  readonly logger: Logger
  readonly failed: (error: Error) => void
}

/** A member that dials this replica. */
interface Dialler {
  readonly claim: Claim
  /** The id that it dials. */
  readonly as: number
  readonly atMs: number
  /** How often. Whoever takes it in by a change dials twice, with the id of the next joiner. */
  readonly times: number
}

/**
 * A replica with a new directory cannot know whether it is new itself, or has lost its disk (protocol.md §9). So it
 * founds no cluster while a founded one of the same name dials it as a member: it waits until that one takes it in.
 */
export class BootstrapGuard {
  readonly #options: BootstrapGuardOptions
  /** By id. */
  readonly #diallers = new Map<number, Dialler>()
  #waits = false
  /** When it began to wait, or was last dialled by a member. */
  #lastContactMs = 0
  #wasDialled = false
  #firstMs = 0
  #loggedReason = ''
  #stopped = false
  #stopTimer = () => {}

  constructor(options: BootstrapGuardOptions) {
    this.#options = options
  }

  /** @param waits whether it begins so, instead of with the founding */
  begin(waits: boolean): void {
    this.#lastContactMs = this.#options.clock.now()
    if (waits) this.#wait()
  }

  #wait(): void {
    this.#waits = true
    if (!this.#stopped) this.#stopTimer = this.#options.clock.every(POLL_MS, () => this.#poll())
  }

  /** It is a member. */
  stop(): void {
    this.#stopped = true
    this.#stopTimer()
  }

  /** A member of a founded cluster dials it, as the replica with this id. */
  dialled({ claim, as }: Pick<Dialler, 'claim' | 'as'>): void {
    const { clock, exits, wait, failed } = this.#options
    const before = this.#diallers.get(claim.id)
    const atMs = clock.now()
    this.#lastContactMs = atMs
    if (!this.#wasDialled) this.#firstMs = atMs
    this.#wasDialled = true
    // A change that takes it in gives it a higher id than any before.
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

  /** What it waits for, and what helps; null if nobody has dialled it and it founds nothing. */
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
    const { initialMember, clock, logger, bootstrap, isLearning } = this.#options
    const nowMs = clock.now()
    if (isLearning()) this.#lastContactMs = nowMs
    const silentMs = nowMs - this.#lastContactMs
    const { reason } = this
    // At first, some of the members have not dialled yet.
    if (this.#wasDialled && nowMs - this.#firstMs > SETTLED_MS && reason !== null && reason !== this.#loggedReason) {
      this.#loggedReason = reason
      logger.warn({}, reason)
    }
    if (initialMember === null || isLearning() || silentMs < (this.#wasDialled ? GONE_MS : LISTEN_MS)) return
    // Alone it would answer at once. Several need each other, and whoever has not lost its disk refuses.
    if (this.#wasDialled && initialMember.members.members.length === 1) return
    this.#waits = false
    this.#stopTimer()
    this.#diallers.clear()
    bootstrap()
  }
}
