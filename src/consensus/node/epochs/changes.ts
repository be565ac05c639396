import { EpaxosError, ErrorCode } from '../../errors.ts'
import {
  applyChange,
  hasQuorumUp,
  type IncarnationOf,
  type Learner,
  type Membership,
  type MembershipChange,
  rolledOver,
  rowOf,
} from '../../protocol/membership.ts'
import { parseAddress } from '../../transport/links.ts'
import type { Claim } from '../../transport/transport.ts'
import { isAnyHost } from '../identity/addresses.ts'
import type { ChangeRequest } from '../requests.ts'

const GIVE_WAY_MS = 500

/** A change with all that this replica can know of it before it asks others. */
export type PlannedChange = Exclude<ChangeRequest, { kind: 'upgrade' }> | Extract<MembershipChange, { kind: 'upgrade' }>

/** What a change is judged by. */
export interface ClusterView {
  /** Who answers at an address. */
  readonly probe: (address: string) => Promise<Claim>
  readonly pause: (ms: number) => Promise<void>
  /** The directory of a member; null if it is not known. */
  readonly incarnationOf: (id: number) => Uint8Array | null
  readonly isUp: (id: number) => boolean
  /** Where a replica says that it listens; null if it is not known. */
  readonly addressOf: (id: number) => string | null
  /** False for a member with durability "memory", as far as that is known: it cannot follow a change. */
  readonly isDurable: (id: number) => boolean
}

/**
 * The members after a change that an operator asks for. Rejects with an `EpaxosError`, and nothing has happened:
 * `bad_change`, `no_quorum`, or what keeps the joiner from being asked.
 */
export async function changeOf(
  members: Membership,
  request: PlannedChange,
  force: boolean,
  cluster: ClusterView,
): Promise<Membership> {
  const incarnationOf = directoriesOf(members, cluster)
  const joins = request.kind === 'add' || request.kind === 'replace'
  const change = joins ? { ...request, learner: await learnerOf(members, request, cluster) } : request
  const next = applyChange(members, change, incarnationOf)
  if (!force) checkQuorum(members, next, cluster)
  return next
}

/** The same members in the next epoch. Throws as {@link changeOf} rejects. */
export function rolloverOf(members: Membership, cluster: ClusterView): Membership {
  return rolledOver(members, directoriesOf(members, cluster))
}

/** The directories of the members: what each change names. Throws an `EpaxosError` if this cluster cannot change. */
function directoriesOf(members: Membership, cluster: ClusterView): IncarnationOf {
  const { incarnationOf, isDurable } = cluster
  if (members.epoch === 0) checkAddresses(members, cluster)
  const memoryOnly = members.members.find(({ id }) => !isDurable(id))
  if (memoryOnly !== undefined) {
    const message = `replica ${memoryOnly.id} has durability memory, so the membership of its cluster cannot change`
    throw new EpaxosError(ErrorCode.badChange, message)
  }
  return ({ id }) => {
    const incarnation = incarnationOf(id)
    if (incarnation === null) throw new EpaxosError(ErrorCode.notReady, `replica ${id} is not known yet`)
    return incarnation
  }
}

/** Throws an `EpaxosError` with code `no_quorum` if the members after the change could decide nothing at once. */
export function checkQuorum(members: Membership, next: Membership, { isUp }: Pick<ClusterView, 'isUp'>): void {
  // A joiner has just answered.
  if (hasQuorumUp(next, ({ id }) => rowOf(members, id) < 0 || isUp(id))) return
  const message =
    'too few of the members after this change are up: the cluster would be unavailable until it has a quorum'
  throw new EpaxosError(ErrorCode.noQuorum, message)
}

/**
 * The founders are known by the lists that they were started with. From epoch 1 on all have the one of the replica that
 * was asked, so theirs must not differ.
 */
function checkAddresses({ members }: Membership, { addressOf }: ClusterView): void {
  for (const { id, address } of members) {
    const reported = addressOf(id) ?? address
    if (reported === address && !isAnyHost(parseAddress(reported).host)) continue
    const contradiction = `replica ${id} reports the address ${reported}, but is configured here as ${address}`
    throw new EpaxosError(
      ErrorCode.badChange,
      `${contradiction}: restart it with the address that all other members use for it`,
    )
  }
}

/** A replica that founds a cluster gives way to a member, which ends the link: it is asked twice. */
async function probeTwice(address: string, { probe, pause }: ClusterView): Promise<Claim> {
  try {
    return await probe(address)
  } catch (error) {
    if ((error as EpaxosError).code !== ErrorCode.unreachable) throw error
    await pause(GIVE_WAY_MS)
    return await probe(address)
  }
}

async function learnerOf(
  { members }: Membership,
  request: Extract<ChangeRequest, { kind: 'add' | 'replace' }>,
  cluster: ClusterView,
): Promise<Learner> {
  // A new directory may take the place of a lost one.
  const replaced = request.kind === 'replace' ? request.id : -1
  const address = request.address ?? members.find(({ id }) => id === replaced)?.address
  if (address === undefined) throw new EpaxosError(ErrorCode.badChange, `no member has the id ${replaced}`)
  const member = members.find((one) => one.address === address && one.id !== replaced)
  if (member !== undefined) {
    throw new EpaxosError(ErrorCode.badChange, `${address} is already the address of member ${member.id}`)
  }
  const claim = await probeTwice(address, cluster)
  if (claim.replicas === 0) {
    // All members get this address. Another one than it knows itself may lead elsewhere from another machine.
    if (claim.address === address) return { address, incarnation: claim.incarnation }
    const message = `the replica at ${address} was started to join as ${claim.address}: use that address`
    throw new EpaxosError(ErrorCode.badChange, message)
  }
  const whose =
    claim.clusterId === null ? 'another cluster, which is not bootstrapped yet' : `cluster ${claim.clusterId}`
  throw new EpaxosError(
    ErrorCode.badChange,
    `the replica at ${address} belongs to ${whose}: it was not started to join`,
  )
}
