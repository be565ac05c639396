/** `epaxos/core`: EPaxos without I/O, for a host that supplies the network, the disk and the clock (docs/core.md). */
export { EpaxosError, ErrorCode, type Outcome } from './base/errors.ts'
export type { Engine } from './engine/engine.ts'
export type { Key } from './engine/footprint.ts'
export { type EngineOptions, loadEngine } from './engine/load.ts'
export { ReferenceEngine } from './engine/reference.ts'
export type { Effect, Keys, RawNodeOptions, RawNodeStatus } from './host.ts'
export { RawNode } from './raw-node.ts'
