/**
 * One member has a small volume or a slow link. The healthy majority must keep accepting the writes that fit. There is
 * no other fault, and files have no overhead; test/system/live/volumes uses real volumes.
 */
import { Violation } from '../checks/violation.ts'
import { stream } from '../options.ts'
import { MIB, VolumeCluster } from './volume-cluster.ts'

export interface WeakMember {
  readonly seed: number
  /** The volume of each member. The last member is the weak one, and no volume is smaller than its own. */
  readonly volumesMib: readonly number[]
  /** The size of the data, as a fraction of the memory limit. */
  readonly fullness: number
  readonly valueBytes: number
  /**
   * It `returns` after a rollover over a slow link, or such a link `slows` it while it is up,
   * or it `shrinks`: it restarts on a volume that is too small for the data.
   */
  readonly event: 'returns' | 'slows' | 'shrinks'
  /** What happens to it `afterMs` later. */
  readonly fate: 'killed' | 'frozen' | 'lives'
  readonly afterMs: number
}

/** Clients write the journal's share of the weak member in this time. */
const FILL_MS = 12_000

/** A slow link takes longer than that for a checkpoint, but delivers its chunks often enough to count as progress. */
const SLOW_BYTES_PER_MS = 50

export function drawWeakMember(seed: number): WeakMember {
  const random = stream(seed, 'weak member')
  const smallMib = random.pick([16, 20, 24])
  const others = Array.from({ length: random.pick([2, 2, 4]) }, () => smallMib * random.pick([1, 1, 2, 16]))
  return {
    seed,
    volumesMib: [...others, smallMib],
    fullness: 0.5 + 0.4 * random.next(),
    valueBytes: random.pick([4000, 20_000, 40_000, 60_000]),
    event: random.pick(['returns', 'returns', 'slows', 'shrinks'] as const),
    fate: random.pick(['killed', 'frozen', 'lives'] as const),
    afterMs: random.below(2 * FILL_MS),
  }
}

/** Rejects with a {@link Violation} if writes stop, if a volume fills, or if the member never catches up. */
export async function checkWeakMember(plan: WeakMember): Promise<void> {
  const { seed, volumesMib, fullness, valueBytes, event, fate, afterMs } = plan
  const cluster = new VolumeCluster(volumesMib, valueBytes, seed)
  const weak = cluster.replica(volumesMib.length - 1)
  const weakMib = volumesMib[weak.id] as number
  const bytesPerMs = (weakMib * MIB) / 4 / FILL_MS
  await cluster.fill((fullness * weakMib * MIB) / 8)
  cluster.startLoad([0, 1], bytesPerMs)

  if (event === 'shrinks') cluster.restartOn(weak.id, 0.8 * fullness * weakMib)
  else cluster.bandwidths.set(weak.id, SLOW_BYTES_PER_MS)
  if (event === 'returns') {
    weak.crash()
    await cluster.until('a rollover', () => cluster.replica(0).epoch > 0)
    weak.start()
  }
  await cluster.run(afterMs)
  if (fate === 'killed') weak.crash()
  if (fate === 'frozen') weak.run?.process.hold()
  await cluster.run(FILL_MS)

  cluster.bandwidths.clear()
  weak.directory.space.resize(weakMib * MIB)
  if (fate === 'frozen') weak.run?.process.release()
  weak.start()
  await cluster.until('the weak member catches up under load', () => weak.ready)
  await cluster.converge()
  if (cluster.filled.size > 0) throw new Violation('Volumes', `the volumes of ${[...cluster.filled]} were full`)
}
