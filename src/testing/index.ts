/** `epaxos/testing`: tests a state machine, and an application that embeds a replica, under any test runner. */

export type { MachineSource } from './base/machine-source.ts'
export { type CheckedMachine, type CheckOptions, checkMachine } from './check/check-machine.ts'
export type { TestCommand } from './check/commands.ts'
export { MachineCheckError, type MachineRule } from './check/violation.ts'
export { type TestCluster, type TestClusterOptions, testCluster } from './cluster/test-cluster.ts'
export { type CallContext, withContext } from './with-context.ts'
