import { createServer } from 'node:net'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import type { ClusterVersion } from '../../core/protocol/cluster-version.ts'
import { addressesOf, initialMembership, type MemberInfo, type Membership } from '../../core/protocol/membership.ts'
import { LEARNER_ID, type Owner } from '../storage/directory.ts'
import { type Address, listen, parseAddress } from '../transport/links.ts'
import { formatAddress } from './base/addresses.ts'
import { type EpochStart, peersIn } from './checkpoints/epoch-start.ts'
import { machineIn } from './identity/own-directory.ts'
import type { ResolvedOptions } from './options.ts'

/** The id and the addresses of a replica according to its options. */
export type Placement = Pick<ResolvedOptions, 'id' | 'peers' | 'address'>

/** The identity of this replica: its id, its address and its peers. */
export interface LocalNode {
  /** Null for a learner, a replica that waits to be added to a cluster. Its id is {@link LEARNER_ID}. */
  readonly members: Membership | null
  readonly id: number
  /** The address at which the peers reach this replica. */
  readonly address: Address
  /** The addresses to dial, by id. */
  readonly peers: ReadonlyMap<number, string>
  /** Whether the options disagree with the data directory, and are therefore ignored. */
  readonly differs: boolean
}

/** Derives the identity from the options, for a new data directory that bootstraps with `clusterVersion`. */
export function selfByOptions({ id, peers, address }: Placement, clusterVersion: ClusterVersion): LocalNode {
  if (id === null) return { members: null, id: LEARNER_ID, address, peers: new Map(), differs: false }
  const members = initialMembership(peers.map(formatAddress), { clusterVersion })
  return { members, id, address, peers: addressesOf(members), differs: false }
}

/**
 * Derives the identity from the data directory. The directory overrides the options, so that the command line of a
 * replica never has to change. Before the first membership change, the addresses come from the options if these list
 * the same number of members, so that an operator can move a member to a new address.
 *
 * @param owner the identity in the directory, with the addresses of its last start
 * @param newest the start of the directory's current epoch; null in epoch 0
 * @param clusterVersion the cluster version of epoch 0
 * @throws EpaxosError `foreign_directory` if neither the options nor the directory have the member addresses
 */
export function selfByDirectory(
  options: Placement,
  owner: Owner,
  newest: { readonly start: EpochStart; readonly id: number } | null,
  clusterVersion: ClusterVersion,
): LocalNode {
  if (newest !== null) return memberOf(options, newest)
  const { id, replicas } = owner
  if (id === LEARNER_ID) return selfByOptions({ id: null, peers: [], address: options.address }, clusterVersion)
  const isSameSize = options.peers.length === replicas
  const addresses = isSameSize ? options.peers.map(formatAddress) : owner.addresses
  if (addresses === undefined) {
    const whose = `the data directory belongs to replica ${id} of ${replicas}, but does not record the member addresses`
    throw new EpaxosError(ErrorCode.foreignDirectory, `${whose}: start it with --id ${id} and all addresses in --peers`)
  }
  const members = initialMembership(addresses, { clusterVersion })
  const address = parseAddress(addresses[id] as string)
  return { members, id, address, peers: addressesOf(members), differs: !isSameSize || options.id !== id }
}

/**
 * Detects a wrong id. Throws an `EpaxosError` with code `configuration` if the address of this replica is not on this
 * machine, but that of another member is.
 */
export async function assertOwnMachine({ id, address, members }: LocalNode): Promise<void> {
  if (members === null || (await isHere(address.host))) return
  for (const { id: other, address: theirs } of members.members) {
    if (!(await isHere(parseAddress(theirs).host))) continue
    const whose = `replica ${id} (${formatAddress(address)}) is not on this machine, but replica ${other} is`
    throw new EpaxosError(ErrorCode.configuration, `wrong id: ${whose} (${theirs})`)
  }
}

async function isHere(host: string): Promise<boolean> {
  const server = createServer()
  try {
    await listen(server, { host, port: 0 })
    return true
  } catch {
    return false
  } finally {
    server.close()
  }
}

export function logFieldsOf({ members, id, address }: LocalNode): object {
  const addresses = members === null ? [] : [...addressesOf(members).values()]
  return { id, address: formatAddress(address), epoch: members?.epoch, members: addresses }
}

/** Returns the identity that a data directory records for a member of epoch 0 or for a learner. */
export function ownerOf({ cluster, machine }: ResolvedOptions, { members, id }: LocalNode): Owner {
  const addresses = members === null ? [] : [...addressesOf(members).values()]
  return { cluster, id, replicas: addresses.length, ...machineIn(machine), addresses }
}

function memberOf(options: Placement, { start, id }: { readonly start: EpochStart; readonly id: number }): LocalNode {
  const { members, previous } = start
  const isIt = (member: MemberInfo) => member.id === id
  // A removed replica keeps its previous address.
  const recorded = (members.members.find(isIt) ?? previous.members.find(isIt))?.address
  const address = recorded === undefined ? options.address : parseAddress(recorded)
  const named = options.peers.map(formatAddress).sort().join()
  const isSameAddress = formatAddress(options.address) === formatAddress(address)
  const isSame =
    options.id === null || (options.id === id && named === [...addressesOf(members).values()].sort().join())
  return { members, id, address, peers: peersIn(start, id), differs: !isSame || !isSameAddress }
}
