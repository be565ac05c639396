import type { Mutant } from '../mutant.ts'

const EPOCHS = 'core/protocol/membership.ts'

/** One command and one change of the members, and a recovery. */
const CHANGE = '--instances 2 --proposers 0,1 --changers 0'

/** Defects of the rules of epochs (protocol.md §11). */
export const EPOCH_RULES: readonly Mutant[] = [
  {
    name: 'a closed epoch continues executing',
    patches: [{ file: EPOCHS, from: '    return this.#next === null\n', to: '    return true\n' }],
    detector: { by: 'model-check', bounds: `${CHANGE} --recoveries 0` },
  },
  {
    name: 'a vote in a closed epoch, by a replica that has discarded its votes there',
    patches: [
      {
        file: EPOCHS,
        from: "  return epoch < present ? 'past' : 'future'\n",
        to: "  return epoch < present ? 'present' : 'future'\n",
      },
    ],
    detector: { by: 'model-check', bounds: `${CHANGE} --recoveries 1` },
  },
  {
    name: 'a vote in the next epoch, by a replica that does not hold the closing checkpoint yet',
    patches: [
      {
        file: EPOCHS,
        from: "  return epoch < present ? 'past' : 'future'\n",
        to: "  return epoch < present ? 'past' : 'present'\n",
      },
    ],
    detector: { by: 'model-check', bounds: `${CHANGE} --learner --opening learner --recoveries 1` },
  },
  {
    name: 'a closing checkpoint given up early: a removed replica leaves when one member holds it',
    patches: [
      {
        file: EPOCHS,
        from: 'members.length - this.membersWithoutCheckpoint.length >= quorums.slow)\n',
        to: 'members.length - this.membersWithoutCheckpoint.length >= 1)\n',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --recoveries 1 --restarts 1 --changers 0' },
  },
]
