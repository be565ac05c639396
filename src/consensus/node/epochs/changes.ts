import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import {
  applyChange,
  hasQuorumUp,
  type IncarnationOf,
  type Learner,
  type Membership,
  type MembershipChange,
  rolledOver,
  rowOf,
} from '../../../core/protocol/membership.ts'
import { type Clock, pause } from '../../base/clock.ts'
import { parseAddress } from '../../transport/links.ts'
import type { Claim, Transport } from '../../transport/transport.ts'
import { isAnyHost } from '../base/addresses.ts'
import type { ChangeRequest } from '../base/requests.ts'
import type { MemoryLimit } from '../limits/memory-limit.ts'
import type { ClusterView } from './cluster-view.ts'
import type { NodeState } from './node-state.ts'

/** How long a new replica needs to give up bootstrapping a cluster after an existing cluster has dialled it, in ms. */
const GIVE_WAY_MS = 500

/** A change request. An upgrade has its target version filled in. */
export type PlannedChange = Exclude<ChangeRequest, { kind: 'upgrade' }> | Extract<MembershipChange, { kind: 'upgrade' }>

/**
 * Returns a copy of a change request with only the properties of its kind. Its caller may not have checked the types.
 * Throws an `EpaxosError` with code `bad_change` if a property or `force` has the wrong type: `force: 'false'` would
 * otherwise force the change.
 */
export function checkedChange(request: ChangeRequest, force: boolean | undefined): ChangeRequest {
  if (force !== undefined) typed('force', force, 'boolean')
  switch (request?.kind) {
    case 'add':
      return { kind: 'add', address: typed('address', request.address, 'string') }
    case 'remove':
      return { kind: 'remove', id: typed('id', request.id, 'number') }
    case 'replace': {
      const address = request.address === undefined ? {} : { address: typed('address', request.address, 'string') }
      return { kind: 'replace', id: typed('id', request.id, 'number'), ...address }
    }
    case 'writes':
      return { kind: 'writes', isReadOnly: typed('isReadOnly', request.isReadOnly, 'boolean') }
    case 'upgrade':
      return { kind: 'upgrade' }
    default: {
      const why = `must be add, remove, replace, writes or upgrade, got ${(request as ChangeRequest | null)?.kind}`
      throw new EpaxosError(ErrorCode.badChange, `invalid kind of a change: ${why}`)
    }
  }
}

function typed<Value>(name: string, value: Value, type: 'string' | 'number' | 'boolean'): Value {
  if (typeof value === type) return value
  throw new EpaxosError(ErrorCode.badChange, `invalid ${name} of a change: must be a ${type}, got ${typeof value}`)
}

/** The parts that are needed to validate a change, and to probe the learner: the replica that is to be added. */
export interface ChangeContext {
  readonly node: NodeState
  readonly cluster: ClusterView
  readonly transport: Transport
  readonly memoryLimit: Pick<MemoryLimit, 'checkLearner'>
  readonly clock: Clock
}

/**
 * Computes the membership after an operator's change, without applying it. Rejects with an `EpaxosError`: `bad_change`,
 * `no_quorum`, or the error from probing the learner.
 */
export async function changeOf(
  members: Membership,
  request: PlannedChange,
  force: boolean,
  context: ChangeContext,
): Promise<Membership> {
  const { cluster } = context
  const incarnationOf = incarnationsOf(members, cluster)
  const joins = request.kind === 'add' || request.kind === 'replace'
  const change = joins ? { ...request, learner: await learnerOf(members, request, context) } : request
  const next = applyChange(members, change, incarnationOf)
  if (!force) checkQuorum(members, next, cluster)
  return next
}

/** Computes the membership for a rollover: a next epoch with the same members. Throws like {@link changeOf}. */
export function rolloverOf(members: Membership, cluster: ClusterView): Membership {
  return rolledOver(members, incarnationsOf(members, cluster))
}

/** Returns why the configuration of a member rules out every change and rollover; null if none does. */
export function whyUnchangeable(members: Membership, cluster: ClusterView): string | null {
  const conflict = members.epoch === 0 ? addressConflict(members, cluster) : null
  const memoryOnly = members.members.find(({ id }) => !cluster.isDurable(id))
  if (conflict !== null || memoryOnly === undefined) return conflict
  return `replica ${memoryOnly.id} has durability memory, so the membership of its cluster cannot change`
}

/**
 * Returns a lookup of the ids of the members' data directories, which every change records. Throws an `EpaxosError` if
 * the cluster cannot change.
 */
function incarnationsOf(members: Membership, cluster: ClusterView): IncarnationOf {
  const reason = whyUnchangeable(members, cluster)
  if (reason !== null) throw new EpaxosError(ErrorCode.badChange, reason)
  return ({ id }) => {
    const incarnation = cluster.incarnationOf(id)
    if (incarnation === null)
      throw new EpaxosError(ErrorCode.notReady, `replica ${id} has not connected to this replica yet`)
    return incarnation
  }
}

/** Throws an `EpaxosError` with code `no_quorum` if fewer than a quorum of the new members are up. */
export function checkQuorum(members: Membership, next: Membership, cluster: ClusterView): void {
  // A learner counts as up, because it has just responded to the probe.
  if (hasQuorumUp(next, ({ id }) => rowOf(members, id) < 0 || cluster.isUp(id))) return
  const message =
    'too few of the members after this change are up: the cluster would be unavailable until it has a quorum'
  throw new EpaxosError(ErrorCode.noQuorum, message)
}

/**
 * In epoch 0 each member uses the address list that it was started with. From epoch 1 on, all use the list of the
 * replica that proposed the change, so the lists must agree.
 */
function addressConflict({ members }: Membership, cluster: ClusterView): string | null {
  for (const { id, address } of members) {
    const reported = cluster.reportOf(id)?.address ?? address
    const isWildcard = isAnyHost(parseAddress(reported).host)
    if (reported === address && !isWildcard) continue
    const problem = isWildcard
      ? `replica ${id} has the wildcard address ${reported}`
      : `replica ${id} reports the address ${reported}, but is configured here as ${address}`
    return `${problem}: restart it with the address that all other members use for it, and --listen if needed`
  }
  return null
}

/** A replica that is bootstrapping closes the link when it yields to an existing cluster, so it is probed twice. */
async function probeTwice(address: string, { node, transport, clock }: ChangeContext): Promise<Claim> {
  try {
    return await transport.probe(address, node.members.nextId)
  } catch (error) {
    if ((error as EpaxosError).code !== ErrorCode.unreachable) throw error
    await pause(clock, GIVE_WAY_MS)
    return await transport.probe(address, node.members.nextId)
  }
}

async function learnerOf(
  { members }: Membership,
  request: Extract<ChangeRequest, { kind: 'add' | 'replace' }>,
  context: ChangeContext,
): Promise<Learner> {
  // A replacement may reuse the address of the member that it replaces.
  const replaced = request.kind === 'replace' ? request.id : -1
  const address = request.address ?? members.find(({ id }) => id === replaced)?.address
  if (address === undefined) throw new EpaxosError(ErrorCode.badChange, `no member has the id ${replaced}`)
  const member = members.find((one) => one.address === address && one.id !== replaced)
  if (member !== undefined) {
    throw new EpaxosError(ErrorCode.badChange, `${address} is already the address of member ${member.id}`)
  }
  const claim = await probeTwice(address, context)
  if (claim.replicas === 0) {
    context.memoryLimit.checkLearner(address, claim.memoryLimit)
    // All members will dial this address. An alias of the learner's `--join` address may not work from their machines.
    if (claim.address === address) return { address, incarnation: claim.incarnation }
    const message = `the replica at ${address} was started with --join ${claim.address}: use that address`
    throw new EpaxosError(ErrorCode.badChange, message)
  }
  const whose =
    claim.clusterId === null ? 'another cluster, which is not bootstrapped yet' : `cluster ${claim.clusterId}`
  throw new EpaxosError(
    ErrorCode.badChange,
    `the replica at ${address} belongs to ${whose}: it was not started with --join`,
  )
}
