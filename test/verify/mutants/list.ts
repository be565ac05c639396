/**
 * All mutants. These defects have none, because they change no outcome that a detector sees:
 *
 * - A checkpoint omits a MET that is being written. Every member that is up helps to write it again;
 *   test/consensus/node/identity/incarnations.test.ts covers the other case.
 * - A replica follows into a later epoch, and keeps the open instances of the checkpoint's sender. That is as if all
 *   that the sender had received had reached it at that moment.
 * - A later start leaves the links of the earlier one open. A new link of a peer replaces the old one anyway.
 * - An AcceptOk does not check the vote ballot. No attempt survives a restart.
 * - A recoverer leaves out its own conflicts. A second member of Q also knows the instances that may have committed
 *   against the recovered one: n − f took part, and outside Q only f − 1 do not know the recovered one.
 */
import type { Mutant } from './mutant.ts'
import { CONFORMANCE } from './protocol/conformance.ts'
import { DURABILITY } from './protocol/durability.ts'
import { EPOCH_RULES } from './protocol/epochs.ts'
import { FAILURE_FREE } from './protocol/failure-free.ts'
import { INSTALLS } from './protocol/installs.ts'
import { ONE_SYNC } from './protocol/one-sync.ts'
import { RAW_NODE } from './protocol/raw-node.ts'
import { READ_MUTANTS } from './protocol/reads.ts'
import { RECOVERY } from './protocol/recovery.ts'
import { THRIFTY } from './protocol/thrifty.ts'
import { TRANSFERS } from './protocol/transfers.ts'
import { TRUNCATION } from './protocol/truncation.ts'
import { ALLOWANCES } from './replica/allowances.ts'
import { APPLICATIONS } from './replica/applications.ts'
import { CHANGES } from './replica/changes.ts'
import { CHECKPOINTS } from './replica/checkpoints.ts'
import { CLUSTER_VERSIONS } from './replica/cluster-versions.ts'
import { CONTRACT } from './replica/contract.ts'
import { COST } from './replica/cost.ts'
import { DIVERGENCE } from './replica/divergence.ts'
import { EXECUTION } from './replica/execution.ts'
import { FOLLOWERS } from './replica/followers.ts'
import { FORMATS } from './replica/formats.ts'
import { KEY_TIMES } from './replica/key-times.ts'
import { LONG_STRINGS } from './replica/long-strings.ts'
import { MEMBERS } from './replica/members.ts'
import { PUBSUB } from './replica/messages.ts'
import { OUTAGES } from './replica/outages.ts'
import { PROPOSALS } from './replica/proposals.ts'
import { RECENT_WRITES } from './replica/recent-writes.ts'
import { REGIONS } from './replica/regions.ts'
import { RESOURCE_USE } from './replica/resources.ts'
import { SCHEDULER } from './replica/scheduler.ts'
import { SHARDS } from './replica/shards.ts'
import { STATE_TRANSFER } from './replica/state-transfer.ts'
import { STREAM_RULES } from './replica/streams.ts'
import { TIME } from './replica/time.ts'
import { WATCHING } from './replica/watches.ts'

export const MUTANTS: readonly Mutant[] = [
  ...FAILURE_FREE,
  ...RECOVERY,
  ...DURABILITY,
  ...ONE_SYNC,
  ...THRIFTY,
  ...TRANSFERS,
  ...TRUNCATION,
  ...CONFORMANCE,
  ...RAW_NODE,
  ...CHECKPOINTS,
  ...STATE_TRANSFER,
  ...INSTALLS,
  ...MEMBERS,
  ...EPOCH_RULES,
  ...CHANGES,
  ...CLUSTER_VERSIONS,
  ...FORMATS,
  ...EXECUTION,
  ...CONTRACT,
  ...ALLOWANCES,
  ...LONG_STRINGS,
  ...COST,
  ...RESOURCE_USE,
  ...SCHEDULER,
  ...DIVERGENCE,
  ...OUTAGES,
  ...PROPOSALS,
  ...READ_MUTANTS,
  ...WATCHING,
  ...RECENT_WRITES,
  ...KEY_TIMES,
  ...PUBSUB,
  ...TIME,
  ...APPLICATIONS,
  ...REGIONS,
  ...STREAM_RULES,
  ...SHARDS,
  ...FOLLOWERS,
]
