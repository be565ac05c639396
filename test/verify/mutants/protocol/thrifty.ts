import type { Mutant } from '../mutant.ts'

const OUTSIDER = '--replicas 5 --opening outsider --instances 2 --proposers 0,3 --thrifty 0,3 --recoveries 1'
const FIVE = '--replicas 5 --instances 2 --proposers 0,1 --thrifty 0,1 --recoveries 1'

const WAITS = { by: 'test', file: 'core/protocol/waits.slow.test.ts' } as const

/** Defects of the thrifty mode (protocol.md §12). */
export const THRIFTY: readonly Mutant[] = [
  {
    name: 'a thrifty instance is committed before its record is durable',
    patches: [
      {
        file: 'core/protocol/preaccept.ts',
        from: 'attempt.agreed as Vector, !context.isJournaled)',
        to: 'attempt.agreed as Vector, true)',
      },
    ],
    detector: { by: 'model-check', bounds: '--instances 1 --proposers 0 --thrifty 0 --recoveries 1 --restarts 1' },
  },
  {
    name: 'R includes members that did not respond ok',
    patches: [{ file: 'core/protocol/recover.ts', from: '(isThrifty ? a.ok : ', to: '(isThrifty ? true : ' }],
    detector: { by: 'model-check', bounds: OUTSIDER },
  },
  {
    name: 'a replica that was not chosen counts for the fast path',
    patches: [
      { file: 'core/protocol/preaccept.ts', from: '(message.mode === Mode.thrifty && knowsAll', to: '(knowsAll' },
    ],
    detector: { by: 'model-check', bounds: '--recoveries 1 --thrifty 0' },
  },
  {
    name: 'a pre-accept that was not ok counts as a vote',
    patches: [{ file: 'core/protocol/thrifty.ts', from: '&& !added.ok) return false', to: '&& false) return false' }],
    detector: WAITS,
  },
  {
    name: 'a chosen member responds ok whatever it adds',
    patches: [{ file: 'core/protocol/preaccept.ts', from: ' && knowsAll(context, initDeps, deps))', to: ')' }],
    detector: WAITS,
  },
  {
    name: 'members of a thrifty quorum need not agree',
    patches: [
      {
        file: 'core/protocol/thrifty.ts',
        from: '  return equal(deps, attempt.agreed)\n',
        to: '  return true\n',
      },
    ],
    detector: { by: 'model-check', bounds: FIVE },
  },
  {
    name: 'a Waiting ends the wait of an instance that it depends on',
    patches: [
      {
        file: 'core/protocol/validate.ts',
        from: 'count >= proving && !includes(deps, instance.row, instance.slot)',
        to: 'count >= proving && deps.length > 0',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/thrifty.test.ts' },
  },
  {
    name: 'a late response that is not ok ends the recovery of a thrifty instance',
    patches: [
      {
        file: 'core/protocol/validate.ts',
        from: 'phase === Phase.preAccepted && ok && ',
        to: 'phase === Phase.preAccepted && (ok || !ok) && ',
      },
    ],
    detector: { by: 'test', file: 'core/protocol/thrifty.test.ts' },
  },
]
