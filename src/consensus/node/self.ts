import { createServer } from 'node:net'
import { EpaxosError, ErrorCode } from '../errors.ts'
import type { ClusterVersion } from '../protocol/cluster-version.ts'
import { addressesOf, initialMembership, type MemberInfo, type Membership } from '../protocol/membership.ts'
import { LEARNER_ID, type Owner } from '../storage/directory.ts'
import { type Address, listen, parseAddress } from '../transport/links.ts'
import { type EpochStart, peersIn } from './checkpoints/epoch-start.ts'
import { formatAddress } from './identity/addresses.ts'
import { machineIn } from './identity/own-directory.ts'
import type { ResolvedOptions } from './options.ts'

/** What the options say of a replica. */
export type Placement = Pick<ResolvedOptions, 'id' | 'peers' | 'listen'>

/** Who a replica is. */
export interface LocalNode {
  /** Null for a joiner, whose id is {@link LEARNER_ID}. */
  readonly members: Membership | null
  readonly id: number
  /** Where it listens for the other replicas. */
  readonly listen: Address
  /** Whom it dials, by id. */
  readonly peers: ReadonlyMap<number, string>
  /** Whether the options say something else, which does not count. */
  readonly differs: boolean
}

/** As the options say: the directory belongs to nobody yet. `level`: at which it founds. */
export function selfByOptions({ id, peers, listen }: Placement, level: ClusterVersion): LocalNode {
  if (id === null) return { members: null, id: LEARNER_ID, listen, peers: new Map(), differs: false }
  const members = initialMembership(peers.map(formatAddress), { clusterVersion: level })
  return { members, id, listen, peers: addressesOf(members), differs: false }
}

/**
 * As the directory of a member says: it wins over the options, so that one command line starts a replica for ever.
 * Before the first change of the members their addresses come from the options, if these name as many members; then the
 * others learn of a new address in the same way.
 *
 * @param owner what the directory was made for, and the addresses with which it was last started
 * @param newest of the epoch in which it is; null in epoch 0
 * @param level of epoch 0
 * @throws EpaxosError `foreign_directory` if nobody knows the addresses of the members
 */
export function selfByDirectory(
  options: Placement,
  owner: Owner,
  newest: { readonly start: EpochStart; readonly id: number } | null,
  level: ClusterVersion,
): LocalNode {
  if (newest !== null) return memberOf(options, newest)
  const { id, replicas } = owner
  if (id === LEARNER_ID) return selfByOptions({ id: null, peers: [], listen: options.listen }, level)
  const isSameSize = options.peers.length === replicas
  const addresses = isSameSize ? options.peers.map(formatAddress) : owner.addresses
  if (addresses === undefined) {
    const whose = `the data directory belongs to replica ${id} of ${replicas}, but does not record the member addresses`
    throw new EpaxosError(ErrorCode.foreignDirectory, `${whose}: start it with --id ${id} and all addresses in --peers`)
  }
  const members = initialMembership(addresses, { clusterVersion: level })
  const listen = parseAddress(addresses[id] as string)
  return { members, id, listen, peers: addressesOf(members), differs: !isSameSize || options.id !== id }
}

/**
 * Throws an `EpaxosError` with code `configuration` if another member has an address of this machine, and this one has
 * none: its id is wrong.
 */
export async function assertOwnMachine({ id, listen, members }: LocalNode): Promise<void> {
  if (members === null || (await isHere(listen.host))) return
  for (const { id: other, address } of members.members) {
    if (!(await isHere(parseAddress(address).host))) continue
    const whose = `replica ${id} (${formatAddress(listen)}) is not on this machine, but replica ${other} is`
    throw new EpaxosError(ErrorCode.configuration, `wrong id: ${whose} (${address})`)
  }
}

/** Whether one can listen at the host. */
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

/** For the log. */
export function logFieldsOf({ members, id, listen }: LocalNode): object {
  const addresses = members === null ? [] : [...addressesOf(members).values()]
  return { id, address: formatAddress(listen), epoch: members?.epoch, members: addresses }
}

/** What a directory says of a replica in epoch 0, or of a joiner. */
export function ownerOf({ cluster, machine }: ResolvedOptions, { members, id }: LocalNode): Owner {
  const addresses = members === null ? [] : [...addressesOf(members).values()]
  return { cluster, id, replicas: addresses.length, ...machineIn(machine), addresses }
}

function memberOf(options: Placement, { start, id }: { readonly start: EpochStart; readonly id: number }): LocalNode {
  const { members, previous } = start
  const isIt = (member: MemberInfo) => member.id === id
  // A replica that was removed listens as before.
  const address = (members.members.find(isIt) ?? previous.members.find(isIt))?.address
  const listen = address === undefined ? options.listen : parseAddress(address)
  const named = options.peers.map(formatAddress).sort().join()
  const isSameAddress = formatAddress(options.listen) === formatAddress(listen)
  const isSame =
    options.id === null || (options.id === id && named === [...addressesOf(members).values()].sort().join())
  return { members, id, listen, peers: peersIn(start, id), differs: !isSame || !isSameAddress }
}
