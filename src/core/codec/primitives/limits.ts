import { EpaxosError } from '../../base/errors.ts'
import { MAX_FOOTPRINT_KEYS } from '../../engine/footprint.ts'
import { FORMAT_VERSION } from '../../protocol/cluster-version.ts'
import { INCARNATION_BYTES } from '../../protocol/membership.ts'
import { MAX_PROBE_KEYS } from '../../protocol/messages.ts'
import { MAX_REPLICAS } from '../../protocol/quorums.ts'

export { FORMAT_VERSION, INCARNATION_BYTES, MAX_REPLICAS }

/**
 * The limits of messages and records, with their reasons. Both the encoder (`too_large`) and the decoder (`malformed`,
 * `corrupt`) enforce them. Sizes are in bytes unless the name says otherwise.
 */

/**
 * The largest frame on any connection: a maximal batch plus the other messages of a turn. A receiver must be able to
 * buffer this much.
 */
export const MAX_FRAME_BYTES = 16 << 20

/** The commands of one batch: half a frame, so that a maximal batch fits together with its footprint. */
export const MAX_BATCH_BYTES = 8 << 20

/** The keys in one batch. Each takes 8 bytes of footprint, 4 MiB in total. */
export const MAX_BATCH_KEYS = MAX_FOOTPRINT_KEYS

/** The footprint of a batch, in 32-bit words: a header and two lanes per key. */
export const MAX_FOOTPRINT_WORDS = 1 + 2 * MAX_BATCH_KEYS

/** Instances in one ValidateOk: many times what can be in flight, and a fifth of a frame. */
export const MAX_CONFLICTS = 1 << 18

/** The transfers in one heartbeat, and on one link: as many large batches as fit into its send buffer. */
export const MAX_TRANSFERS = 2048

/** A footprint that is sent ahead of its batch: 1,024 keys, so that it does not delay other messages itself. */
export const MAX_EARLY_FOOTPRINT_WORDS = 1 + 2 * 1024

/** The keys of a Probe: two lanes for each. */
export const MAX_PROBE_WORDS = 2 * MAX_PROBE_KEYS

/** One instance per row for each key of a Probe. */
export const MAX_PROBE_WRITERS = MAX_PROBE_KEYS * MAX_REPLICAS

/** The ranges of executed slots in a checkpoint request: 1.5 MiB, far more than occur in practice. */
export const MAX_RUNS = 1 << 16

/** A chunk of a checkpoint, or its seal. */
export const MAX_CHECKPOINT_CHUNK_BYTES = 1 << 20

/** The chunks requested by one CheckpointAsk. All of them are queued at the sender. */
export const MAX_CHECKPOINT_CHUNKS = 64

/** The `epoch` or `members` section of a checkpoint: about 10 KiB for 16 members with long names and many starts. */
export const MAX_EPOCH_START_BYTES = 1 << 16

/** One broadcast between the client-facing servers: a published message as large as a value, plus its channel. */
export const MAX_NOTICE_BYTES = 2 << 20

/** The slots requested by one Ask. This bounds the work that one message can cause. */
export const MAX_ASK_SLOTS = 1 << 16

/** Identifies one start of a data directory. The nonce is random, so it is unique and cannot be guessed. */
export const START_NONCE_BYTES = 16

/** The records in one journal value: far more than one turn produces. */
export const MAX_RECORDS = 1 << 20

/** 64-bit integers must be below 2⁵³, so their upper lane is below this value. */
export const MAX_UPPER_LANE = 2 ** 21

const HEADER_BYTES = 4096
if (MAX_BATCH_BYTES + 4 * MAX_FOOTPRINT_WORDS + HEADER_BYTES > MAX_FRAME_BYTES)
  throw new RangeError('a batch must fit a frame')
if (12 * MAX_CONFLICTS + HEADER_BYTES > MAX_FRAME_BYTES) throw new RangeError('a ValidateOk must fit a frame')
if (16 * MAX_PROBE_WRITERS + HEADER_BYTES > MAX_FRAME_BYTES) throw new RangeError('a ProbeOk must fit a frame')

/** The error for invalid input; `what` names the violated rule. */
export function malformed(what: string): EpaxosError {
  return new EpaxosError('malformed', `malformed message: ${what}`)
}

/** The error for a message or record that exceeds one of these limits. */
export function tooLarge(what: string, size: number, limit: number): EpaxosError {
  return new EpaxosError('too_large', `${what}: ${size} exceeds the limit of ${limit}`)
}
