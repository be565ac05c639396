import { EpaxosError, ErrorCode } from '../errors.ts'
import { isSameClusterVersion, MIN_CLUSTER_VERSION, supports } from '../protocol/cluster-version.ts'
import { type Membership, rowOf } from '../protocol/membership.ts'
import { type Claim, type Identity, knownTo, type Refusal, type Standing } from './transport.ts'

/**
 * All that a replica says about itself in a handshake. A joiner says nothing of a cluster, and the id under which the
 * other side knows it.
 *
 * @param as the id that a joiner says
 */
export function claimOf({ members, ...own }: Identity, standing: Standing, as: number): Claim {
  const identity = { durable: true, risesByItself: true, ...own, known: knownTo({ members, ...own }) }
  if (members === null) {
    const nothing = { epoch: 0, replicas: 0, level: MIN_CLUSTER_VERSION, clusterId: null, founded: false }
    return { ...identity, ...standing, ...nothing, id: as }
  }
  const { epoch, clusterVersion: level, quorums } = members
  return { ...identity, epoch, level, replicas: quorums.replicas, ...standing }
}

/**
 * Throws an `EpaxosError` with code `configuration` for an identity that is neither that of a member nor that of a
 * joiner, and for a joiner that would dial: it has no id to say.
 */
export function checkIdentity({ id, members }: Identity, peers: ReadonlyMap<number, string>): void {
  if (members === null && id === -1 && peers.size === 0) return
  if (members !== null && (rowOf(members, id) >= 0 || (members.epoch > 0 && id >= 0))) return
  const what = members === null ? 'for a joiner, or peers' : `in a cluster of ${members.quorums.replicas}`
  throw new EpaxosError(ErrorCode.configuration, `id ${id} ${what}`)
}

/**
 * The id that a replica says when it dials a peer. Throws an `EpaxosError` with code `configuration` for the peer's own
 * id, and if a joiner has none to say.
 */
export function saidId({ id, members }: Identity, peer: number, as = -1): number {
  const said = members === null ? as : id
  if (Number.isSafeInteger(said) && said >= 0 && said !== peer) return said
  throw new EpaxosError(ErrorCode.configuration, `replica ${peer} cannot be dialled as replica ${said}`)
}

/** Whether a replica that is founded talks to one that is not, and is not of the cluster that this one founds. */
export function isOtherCluster(own: Standing, theirs: Claim): boolean {
  return theirs.founded && !own.founded && theirs.clusterId !== own.clusterId
}

/** Whether a replica belongs to no cluster, by what it says. */
export function isJoiner({ replicas }: Pick<Claim, 'replicas'>): boolean {
  return replicas === 0
}

/**
 * Why the dialler of an incoming link is refused, before its secret and its directory are checked; null if it is not
 * refused. Whoever is of another epoch, or a joiner, need not be a member here: `admit` decides.
 */
export function refusalOfDialler(own: Identity, standing: Standing, dialler: Claim, dialled: number): Refusal | null {
  // Whoever still founds a cluster is to hear of one that takes it for a member, whichever that is.
  if (isOtherCluster(standing, dialler)) return mismatch({ ...own, members: null }, dialler, dialler.id !== dialled)
  const isMeant = own.members === null || dialled === own.id
  const members = sharedMembers(own, dialler)
  // A replica that was removed is of the epoch that it was removed by.
  const isKnown = members === null || members.epoch > 0 || rowOf(members, dialler.id) >= 0
  return mismatch(own, dialler, isMeant && dialler.id !== dialled && isKnown)
}

/** Why there is no link to the replica that answered at the address of `dialled`; null if nothing prevents it. */
export function refusalOfDialled(own: Identity, answered: Claim, dialled: number): Refusal | null {
  return mismatch(own, answered, answered.id === dialled)
}

/** The members of the epoch that both replicas are in; null if they are in different ones, or one is a joiner. */
function sharedMembers({ members }: Identity, theirs: Claim): Membership | null {
  return members === null || isJoiner(theirs) || theirs.epoch !== members.epoch ? null : members
}

/** Always in this order, so that every implementation gives the same reason. */
function mismatch(own: Identity, theirs: Claim, rowMatches: boolean): Refusal | null {
  if (theirs.cluster !== own.cluster) return 'cluster'
  const members = sharedMembers(own, theirs)
  // Whoever lacks the level of the other can neither take part nor follow. Founders begin at the same one.
  const isKnown =
    supports(knownTo(own), theirs.level) && supports(theirs.known, own.members?.clusterVersion ?? MIN_CLUSTER_VERSION)
  if (!isKnown || (members !== null && !isSameClusterVersion(members.clusterVersion, theirs.level))) return 'version'
  if (otherCommands(own, theirs) !== '') return 'commands'
  if (members !== null && theirs.replicas !== members.quorums.replicas) return 'replicas'
  if (!rowMatches) return 'row'
  // Only those who found the cluster must begin with the same state: who joins it later takes the state of the others.
  return members?.epoch === 0 && theirs.origin !== own.origin ? 'origin' : null
}

/**
 * How the state machine of another replica differs from the own one, in the commands of all versions that both know;
 * empty if it does not.
 */
export function otherCommands(own: Identity, theirs: Claim): string {
  if (own.names === undefined || theirs.names === undefined) return ''
  const version = Math.min(knownTo(own).machine, theirs.known.machine)
  const only = (one: typeof own.names, other: typeof own.names) =>
    Object.keys(one).filter((name) => {
      const since = one[name] as number
      return since <= version && !(Object.hasOwn(other, name) && other[name] === since)
    })
  const [lacking, added] = [only(own.names, theirs.names), only(theirs.names, own.names)]
  return [
    ...(lacking.length > 0 ? [`it lacks ${lacking.join(', ')}`] : []),
    ...(added.length > 0 ? [`only it has ${added.join(', ')}`] : []),
  ].join(', and ')
}

/** Why a welcome is not accepted, for people. */
export function wrongDirectory(refusal: Refusal): string {
  if (refusal === 'foreign') return 'another cluster id'
  if (refusal === 'certificate') return 'a certificate that does not name the host of its address'
  if (refusal === 'amnesiac') return 'another incarnation'
  if (refusal === 'commands') return 'a state machine with other commands'
  if (refusal === 'origin') return 'a directory that was not made from the same backup'
  return refusal === 'copy' ? 'an older start, or an older copy of its disk' : `another ${refusal}`
}

/**
 * The error of a replica that was asked who it is, because somebody wants it as a member: it does not fit this one, or
 * it refuses this one. Whoever has another row than the one that is free has one already.
 */
export function misfit(address: string, verb: 'does not fit' | 'refuses this one', reason: Refusal): EpaxosError {
  const code = CODES[reason] ?? ErrorCode.badChange
  const isMember = reason === 'row'
  const why = isMember ? 'is a member already: it does not wait to be taken in' : `${verb}: ${wrongDirectory(reason)}`
  return new EpaxosError(code, `the replica at ${address} ${why}`)
}

const CODES: { readonly [reason in Refusal]?: ErrorCode } = {
  cluster: ErrorCode.foreignCluster,
  foreign: ErrorCode.foreignCluster,
  secret: ErrorCode.unauthorized,
  certificate: ErrorCode.unauthorized,
}
