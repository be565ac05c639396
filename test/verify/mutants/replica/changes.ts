import type { Mutant } from '../mutant.ts'

const PROPOSALS = 'consensus/node/clients/writes/proposals.ts'
const INCARNATIONS = 'consensus/node/identity/incarnations.ts'
const CLOSING = 'consensus/node/member/epoch-end.ts'
const RUNNER = 'consensus/node/epochs/epoch-runner.ts'
const RECONFIGURATION = 'consensus/node/epochs/reconfiguration.ts'
const ENTERING = 'consensus/node/epochs/enter-epoch.ts'

/** Stories for cases that random runs seldom reach. */
const READ = 'a read that waits for the change sees what was written after it'
const OTHER = 'a new directory at the address of a replica that joined is not believed'
const LEFT = 'what a replica has in flight when it falls behind is unknown to it, and done once; reads go on'
const COPY = 'an earlier copy of a directory is not believed after a change of the members'
const GROUP = 'a group of reads that waits for the change is not partly served from the closed epoch'
const AGE = 'a replica that has closed its epoch does not report its state as fresh'
const LATE_END = 'a learner that learns late of the end of the epoch applies nothing of the next one'
const LOADED_ONCE = 'a learner applies nothing that its checkpoint has'
const TWICE = 'a replica that ends its epoch while it reads a checkpoint of the next one does not enter that again'
const SLOW_LEARNER = 'a learner that is slow to record the version of its first epoch enters that once'
const OVERTAKEN = 'a learner that hears of a later epoch while it writes a checkpoint enters both in turn'
const CUT_OFF = 'an emptied replica that is cut off while it'
const LOST_DISK = 'a member that was down for long forms a quorum with the only member that has kept its disk'
const STATE = 'the journal of an epoch that has ended stays until a checkpoint has the state'

/** Reads complete although the epoch is closed, and get a response. */
const RESPONDED = {
  file: 'consensus/node/member/turns.ts',
  from: '    if (!executor.closed) {\n      for (const read of effects',
  to: '    {\n      for (const read of effects',
}

/** Reads end although the epoch is closed, and are not run. */
const FINISHED = {
  file: 'consensus/node/member/turns.ts',
  from: '    if (!executor.closed) {\n      for (const read of effects.reads) (read as OwnedRead).finished()\n',
  to: '    for (const read of effects.reads) (read as OwnedRead).finished()\n    if (!executor.closed) {\n',
}

/** Defects of membership changes in runners, disks and links (protocol.md §11). */
export const CHANGES: readonly Mutant[] = [
  {
    name: 'void commands acknowledged as done',
    patches: [
      {
        file: PROPOSALS,
        from: '      if (waiters.length > 0) carried.push({',
        to:
          "      if (here) for (const respond of waiters) respond({ outcome: 'done', results: DONE })\n" +
          '      else if (waiters.length > 0) carried.push({',
      },
      {
        file: PROPOSALS,
        from: "import { groupEnd, Status } from '../../../execution/results.ts'\n",
        to:
          "import { groupEnd, ResultWriter, Status } from '../../../execution/results.ts'\n" +
          'const writer = new ResultWriter()\nwriter.beginGroup()\nwriter.add(Status.applied, new Uint8Array([49]))\n' +
          'writer.endGroup()\nconst DONE = writer.take().slice()\n',
      },
    ],
    detector: { by: 'simulator', variant: 'changes' },
  },
  {
    name: 'what was in flight at a replica that fell behind proposed again, although it may have executed',
    patches: [
      {
        file: PROPOSALS,
        from: '    if (!here) this.proposer.executedElsewhere(null)\n',
        to: '',
      },
    ],
    detector: { by: 'story', story: LEFT },
  },
  {
    name: 'a replica that follows drops its pending requests',
    patches: [
      {
        file: RUNNER,
        from: '    this.#advance(start, this.node.member?.handOver() ?? NOTHING, null)\n',
        to: '    this.node.member?.handOver()\n    this.#advance(start, NOTHING, null)\n',
      },
    ],
    detector: { by: 'story', story: LEFT },
  },
  {
    name: 'the own state kept where the checkpoint of a peer was entered',
    patches: [
      {
        file: RUNNER,
        from: 'this.node.member?.handOver() ?? NOTHING, null)',
        to: 'this.node.member?.handOver() ?? NOTHING, this.node.member?.sessions ?? null)',
      },
    ],
    detector: { by: 'simulator', variant: 'changes' },
  },
  {
    name: 'a member that continues voting while its closing checkpoint is sealed',
    patches: [{ file: CLOSING, from: '    this.#member.freeze(true)\n    const { last', to: '    const { last' }],
    detector: { by: 'simulator', variant: 'changes' },
  },
  {
    name: 'a closing checkpoint with the journal number of its beginning',
    patches: [
      {
        file: CLOSING,
        from: '        return await writeFirst',
        to: '        this.begunAt = options.journal.last\n        return await writeFirst',
      },
      { file: CLOSING, from: 'members: records, journal }', to: 'members: records, journal: this.begunAt }' },
    ],
    detector: { by: 'simulator', variant: 'changes' },
  },
  {
    name: 'a removed replica leaves at once',
    patches: [
      {
        file: 'consensus/node/epochs/removed-member.ts',
        from: '    if (this.#left || !epochs.mayLeave) return\n',
        to: '    if (this.#left) return\n',
      },
    ],
    detector: { by: 'simulator', variant: 'changes' },
  },
  {
    name: 'a replica that follows keeps its votes of the epoch before',
    patches: [
      {
        file: ENTERING,
        from: 'clusterVersion: start.members.clusterVersion, members, core, state }',
        to: 'clusterVersion: start.members.clusterVersion, members, core, state, journal: 0 }',
      },
    ],
    detector: { by: 'simulator', variant: 'changes' },
  },
  {
    name: 'the closing checkpoint omits PEER',
    patches: [
      {
        file: CLOSING,
        from: 'records = incarnations.snapshot(members)',
        to: "records = incarnations.snapshot(members).filter((record) => !('incarnation' in record))",
      },
    ],
    detector: { by: 'story', story: COPY },
  },
  {
    name: 'START not continued over epochs',
    patches: [
      {
        file: CLOSING,
        from: 'records = incarnations.snapshot(members)',
        to: "records = incarnations.snapshot(members).filter((record) => 'id' in record)",
      },
    ],
    detector: { by: 'simulator', variant: 'changes' },
  },
  {
    name: 'the second change of an epoch takes effect too',
    patches: [
      {
        file: 'core/protocol/membership.ts',
        from: '    if (this.#next !== null || !mayFollow(this.#members, next)) return false\n',
        to: '    if (!mayFollow(this.#members, next)) return false\n',
      },
      {
        file: 'consensus/execution/executor.ts',
        from: '    const counts = !this.closed && this.#options',
        to: '    const counts = this.#options',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/membership/epochs.test.ts' },
  },
  {
    name: 'a read that waited for the change is served in the closed epoch',
    patches: [RESPONDED],
    detector: { by: 'story', story: READ },
  },
  {
    name: 'a group of reads that waited for the change is partly served in the closed epoch',
    patches: [RESPONDED],
    detector: { by: 'story', story: GROUP },
  },
  {
    name: 'a state called fresh by a check that ends after its epoch',
    patches: [FINISHED],
    detector: { by: 'story', story: AGE },
  },
  {
    name: 'a member that stays down is removed instead of a rollover',
    patches: [
      {
        file: 'consensus/node/epochs/changes.ts',
        from: '  return rolledOver(members, incarnationsOf(members, cluster))\n',
        to:
          '  const { id } = members.members.find((member) => !cluster.isUp(member.id)) ?? { id: -1 }\n' +
          "  return applyChange(members, { kind: 'remove', id }, incarnationsOf(members, cluster))\n",
      },
    ],
    detector: { by: 'story', story: LOST_DISK },
  },
  {
    name: 'an epoch rolls over during a state transfer',
    patches: [
      {
        file: 'consensus/node/epochs/rollover.ts',
        from: 'if (isWaitedFor || isTransferringHere) {',
        to: 'if (isTransferringHere) {',
      },
    ],
    detector: { by: 'test', file: 'consensus/node/epochs/rollover.test.ts' },
  },
  {
    name: 'the checkpoint of a peer takes the place of votes in an epoch that has begun meanwhile',
    patches: [
      {
        file: 'consensus/node/epochs/follow-epoch.ts',
        from: 'node.identity !== identity || node.beginning !== beginning',
        to: 'node.isClosing',
      },
      // A replica that has caught up removes the fetched checkpoint. In the story, that would end the read in time.
      { file: 'consensus/node/member/member.ts', from: 'this.catchUp?.caughtUp()', to: '' },
    ],
    detector: { by: 'story', story: TWICE },
  },
  {
    name: 'checkpoints are still fetched while the next epoch starts',
    patches: [{ file: RUNNER, from: 'may start.\n    this.node.otherEpochs?.stop()', to: '' }],
    detector: { by: 'story', story: SLOW_LEARNER },
  },
  {
    name: 'the bootstrap is still possible while the next epoch starts',
    patches: [
      { file: RUNNER, from: 'this.node.bootstrapGuard?.stop()\n    this.node.beginning', to: 'this.node.beginning' },
    ],
    detector: { by: 'story', story: `${CUT_OFF} records the version does not bootstrap` },
  },
  {
    name: 'the bootstrap is still possible while a checkpoint is installed',
    patches: [{ file: RUNNER, from: ' || !!node.otherEpochs?.isInstalling', to: '' }],
    detector: { by: 'story', story: `${CUT_OFF} writes its first checkpoint does not bootstrap` },
  },
  {
    name: 'checkpoints are still fetched while one is installed',
    patches: [{ file: 'consensus/node/epochs/other-epoch-links.ts', from: ' || this.isInstalling', to: '' }],
    detector: { by: 'story', story: OVERTAKEN },
  },
  {
    name: 'the state before a change is discarded while no checkpoint has it',
    patches: [
      {
        file: 'consensus/node/checkpoints/checkpointer.ts',
        from: '    if (!withoutState) this.#number = number\n',
        to: '    this.#number = number\n',
      },
    ],
    detector: { by: 'story', story: STATE },
  },
  {
    name: 'the epoch before executed again without what came after its last checkpoint',
    patches: [
      {
        file: 'consensus/node/checkpoints/restore.ts',
        from: '{ ...parts, clock, execute: () => state.execute() }, header.journal)\n  if (!state.executor.closed) {',
        to: '{ ...parts, clock, execute: () => state.execute() }, after)\n  if (clock.now() < 0) {',
      },
    ],
    detector: { by: 'simulator', variant: 'changes' },
  },
  {
    name: 'a learner starts the next epoch without the batches that it has not applied',
    patches: [
      {
        file: 'consensus/node/epochs/learner-state.ts',
        from: '    if (message.index > next) {',
        to: '    if (message.index > next && message.type !== MessageType.logEnd) {',
      },
    ],
    detector: { by: 'simulator', variant: 'changes' },
  },
  {
    name: 'a learner gets batches in the order of their rows',
    patches: [
      {
        file: 'consensus/node/epochs/learner-feed.ts',
        from: '    this.#entries.push(entry)\n',
        to:
          '    const sent = this.#progress?.sent ?? this.#entries.length\n' +
          '    const after = this.#entries.findLastIndex((other) => other.row <= row)\n' +
          '    this.#entries.splice(Math.max(sent, after + 1), 0, entry)\n',
      },
    ],
    detector: { by: 'simulator', variant: 'changes' },
  },
  {
    name: 'a learner gets what executes in the next epoch, too',
    patches: [
      {
        file: 'consensus/node/epochs/learner-feed.ts',
        from: 'belong to the next epoch.\n    if (this.#stopped || this.hasEnded) return\n',
        to: 'belong to the next epoch.\n    if (this.#stopped) return\n',
      },
    ],
    detector: { by: 'story', story: LATE_END },
  },
  {
    name: 'a learner applies again what its checkpoint contains',
    patches: [
      {
        file: 'consensus/node/epochs/learner-feed.ts',
        from: '    return first < 0 ? this.#entries.length : first\n',
        to: '    return first < 0 ? 0 : Math.max(0, first - 1)\n',
      },
    ],
    detector: { by: 'story', story: LOADED_ONCE },
  },
  {
    name: 'a learner is admitted that the membership does not name',
    patches: [
      {
        file: INCARNATIONS,
        from:
          "    if (!isSame(incarnation, claim.incarnation)) return 'amnesiac'\n" +
          '    const known = this.#known.get(peer)\n    // If this',
        to:
          "    if (!isLearner(claim) && !isSame(incarnation, claim.incarnation)) return 'amnesiac'\n" +
          '    const known = this.#known.get(peer)\n    // If this',
      },
    ],
    detector: { by: 'story', story: OTHER },
  },
  {
    name: 'a claim of a later epoch is trusted without its cluster id',
    patches: [
      {
        file: INCARNATIONS,
        from: 'claim.clusterId === null || claim.clusterId !== this.#clusterId) return',
        to: 'claim.clusterId === null) return',
      },
    ],
    detector: { by: 'story', story: 'a member of another cluster that is in a later epoch is not believed' },
  },
  {
    name: 'a replica that is behind waits for an epoch with no reachable member',
    patches: [
      {
        file: 'consensus/node/epochs/other-epoch-links.ts',
        from: '    if (nowMs - this.#linkedMs < LOST_MS) return\n',
        to: '    if (nowMs - this.#linkedMs < LOST_MS * 1000) return\n',
      },
    ],
    detector: {
      by: 'story',
      story: 'a returning member follows the others if the member that started the next epoch is gone',
    },
  },
  {
    name: 'a proposer that has followed its peers takes another change for its own',
    patches: [{ file: RECONFIGURATION, from: '!isSameMembership(node.members, next)', to: 'false' }],
    detector: { by: 'test', file: 'verify/epochs/cut-link.slow.test.ts' },
  },
  {
    name: 'a proposer that has skipped the epoch of its change reports that it was not applied',
    patches: [
      { file: RECONFIGURATION, from: 'epoch !== next.epoch) throw error', to: 'epoch < next.epoch) throw error' },
    ],
    detector: { by: 'test', file: 'verify/epochs/cut-link.slow.test.ts' },
  },
]
