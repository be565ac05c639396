/**
 * The version of what replicas say to each other and write down: peer messages, journal, checkpoints, key hash; and of
 * what the commands of the key-value store do, scripts included. A program serves clusters of this version and of the
 * one before (`docs/internals/formats.md`).
 */
export const FORMAT_VERSION = 11

/** The oldest version in which this program takes part. */
export const OLDEST_MEMBER_FORMAT = 11

/** By format: the release that brought it. From then on its bytes, and what its commands do, never change. */
export const RELEASES: Readonly<Record<number, string>> = { 11: '0.2.0' }

/**
 * What the members of an epoch write, and which commands they execute: the same at all of them, however new their
 * programs are. Only a change of the members raises it (protocol.md §11, Levels).
 */
export interface ClusterVersion {
  /** See {@link FORMAT_VERSION}. */
  readonly format: number
  /** See `StateMachine.version`. */
  readonly machine: number
}

/** Of a cluster whose programs are all of this version, with a machine that declares none. */
export const OWN_CLUSTER_VERSION: ClusterVersion = { format: FORMAT_VERSION, machine: 0 }

/** Of whoever has nothing to take part in yet. */
export const MIN_CLUSTER_VERSION: ClusterVersion = { format: OLDEST_MEMBER_FORMAT, machine: 0 }

/** Whether who knows `known` can take part in an epoch of the level. */
export function supports(supported: ClusterVersion, clusterVersion: ClusterVersion): boolean {
  return supported.format >= clusterVersion.format && supported.machine >= clusterVersion.machine
}

export function isSameClusterVersion(a: ClusterVersion, b: ClusterVersion): boolean {
  return a.format === b.format && a.machine === b.machine
}

/** The lowest level that includes all of these. */
export function maxClusterVersion(versions: readonly ClusterVersion[]): ClusterVersion {
  return {
    format: Math.max(...versions.map(({ format }) => format)),
    machine: Math.max(...versions.map(({ machine }) => machine)),
  }
}

/** A level in files, where one with a version of the machine is younger than one without. */
export interface StoredVersions {
  readonly formatVersion: number
  /** 0 where absent. */
  readonly machineVersion?: number
}

export function versionsOf({ format, machine }: ClusterVersion): Required<StoredVersions> {
  return { formatVersion: format, machineVersion: machine }
}

export function clusterVersionOf({ formatVersion, machineVersion = 0 }: StoredVersions): ClusterVersion {
  return { format: formatVersion, machine: machineVersion }
}

/** For people. */
export function clusterVersionText({ format, machine }: ClusterVersion): string {
  return machine === 0 ? `format ${format}` : `format ${format}, version ${machine} of the state machine`
}
