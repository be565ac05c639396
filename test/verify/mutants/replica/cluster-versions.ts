import type { Mutant } from '../mutant.ts'

const TWO_BINARIES = { by: 'simulator', variant: 'two binaries' } as const

const LIST_MACHINE = '../test/verify/simulator/workloads/list-machine.ts'

/** Makes the simulator's state machine use its binary's version, instead of the cluster version, in one place. */
function followsBinary(name: string, from: string): Mutant {
  const patches = [
    {
      file: 'consensus/node/member/member.ts',
      from: 'machine.versioning?.useVersion(members.clusterVersion)',
      to: 'machine.versioning?.useVersion({ ...members.clusterVersion, binary: identity.known })',
    },
    {
      file: LIST_MACHINE,
      from: 'useVersion({ machine }: ClusterVersion): void {\n',
      to: 'useVersion({ machine, binary }): void {\n    this.isLaterProgram = binary?.machine > 0\n',
    },
    { file: LIST_MACHINE, from, to: from.replace('#isLater', 'isLaterProgram') },
  ]
  return { name, patches, detector: { by: 'simulator', scenario: 'mixedBinaries' } }
}

/** Defects of raising the cluster version (protocol.md §11, Cluster versions). */
export const CLUSTER_VERSIONS: readonly Mutant[] = [
  {
    name: 'the state machine follows the binary, not the epoch',
    patches: [
      {
        file: 'consensus/node/member/member.ts',
        from: 'machine.versioning?.useVersion(members.clusterVersion)',
        to: 'machine.versioning?.useVersion(identity.known ?? members.clusterVersion)',
      },
    ],
    detector: TWO_BINARIES,
  },
  followsBinary('a footprint follows the binary', 'encoder.encode(this.#isLater ?'),
  followsBinary('the hash of the state follows the binary', 'if (this.#isLater) lines.reverse()'),
  {
    name: 'a record has the format of the binary',
    patches: [
      {
        file: 'consensus/node/member/journal-writer.ts',
        from: 'encodeRecords(records, identity.members.clusterVersion)',
        to: 'encodeRecords(records, identity.known ?? identity.members.clusterVersion)',
      },
    ],
    detector: TWO_BINARIES,
  },
  {
    name: 'the cluster version is raised before the members have recorded it',
    patches: [
      {
        file: 'consensus/node/epochs/upgrade.ts',
        from: '.filter(({ id }) => !supports(this.#neededBy(id), version))',
        to: '.filter(() => false)',
      },
    ],
    detector: TWO_BINARIES,
  },
]
