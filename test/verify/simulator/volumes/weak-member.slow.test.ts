import { suite } from '../../../support/suite.ts'
import { some } from '../../../support/volumes.ts'
import { checkWeakMember, type WeakMember } from './weak-member.ts'

const test = suite('a small or slow member stops no writes')

const EQUAL = [16, 16, 16]

const USUAL: WeakMember = {
  seed: 1,
  volumesMib: [256, 256, 16],
  fullness: 0.8,
  valueBytes: 30_000,
  event: 'returns',
  fate: 'killed',
  afterMs: 11_000,
}

const CASES: Readonly<Record<string, Partial<WeakMember>>> = {
  'it is killed while it fetches a checkpoint over a slow link': {},
  'it is killed during that fetch, with equal volumes': { volumesMib: EQUAL },
  'it is frozen during that fetch, with equal volumes': { volumesMib: EQUAL, fate: 'frozen' },
  'it lives, and its fetch outlasts the journals of the others': { volumesMib: EQUAL, fate: 'lives', afterMs: 20_000 },
  'it falls behind by a few large instances': { event: 'slows', fate: 'lives', valueBytes: 60_000 },
  'it restarts on a volume that is too small for the data, and is killed': { event: 'shrinks', afterMs: 3000 },
}

for (const [title, changes] of some('weak members', Object.entries(CASES), 2)) {
  test(title, () => checkWeakMember({ ...USUAL, ...changes }))
}

test.run()
