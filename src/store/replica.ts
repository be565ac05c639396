import { CommandError, ErrorCode } from '../consensus/base/errors.ts'
import { built } from '../consensus/execution/arguments.ts'
import { encodeGroup } from '../consensus/execution/groups.ts'
import type { StateMachine } from '../consensus/execution/machine.ts'
import type { ReplicaParts } from '../consensus/node/assemble.ts'
import type { ReplicaOptions } from '../consensus/node/options.ts'
import { Replica as ConsensusReplica } from '../consensus/node/replica.ts'
import { IN_PROCESS, type InProcessPort } from './base/in-process.ts'
import type { PutOptions, TransactionResponse } from './encoding/calls.ts'
import * as calls from './encoding/calls.ts'
import type { Bytes, Transaction } from './encoding/commands.ts'
import { InProcessServer } from './in-process-server.ts'
import { jsonCall } from './json/call.ts'
import type { JsonArguments, JsonName, JsonResult } from './json/types.ts'
import { KeyValueMachine } from './key-value/machine.ts'
import type { StoreRequests } from './requests.ts'
import type { Users } from './users/users.ts'

/**
 * The replica of `epaxos/consensus`, plus the calls of the key-value store and its JSON commands. It runs any state
 * machine, and `serveClients` and `serveRedis` accept it.
 */
export class Replica<Machine extends StateMachine = StateMachine> extends ConsensusReplica implements StoreRequests {
  readonly #machine: StateMachine
  readonly users: Users | null
  readonly keys: KeyValueMachine | null
  readonly #inProcess: InProcessServer

  /**
   * Opens the data directory, replays the journal, listens, and connects to the peers. Resolves once the replica
   * participates in the cluster, which may be before it is ready.
   */
  static override async open<Machine extends StateMachine>(
    options: ReplicaOptions<Machine>,
  ): Promise<Replica<Machine>> {
    const replica = await Replica.create(options)
    await replica.start()
    return replica
  }

  /** Like {@link open}, but does not start the replica, so that a server can respond "not ready" during startup. */
  static override create<Machine extends StateMachine>(options: ReplicaOptions<Machine>): Promise<Replica<Machine>> {
    return ConsensusReplica.assemble(options, (parts) => new Replica<Machine>(parts))
  }

  private constructor(parts: ReplicaParts) {
    super(parts)
    const { machine } = parts.options
    this.#machine = machine
    this.keys = machine instanceof KeyValueMachine ? machine : null
    this.users = this.keys?.users ?? null
    this.#inProcess = new InProcessServer(this, parts.runtime)
  }

  /** Internal: serves `connect(replica)`. */
  [IN_PROCESS](): InProcessPort<Machine> {
    return this.#inProcess
  }

  /** Also closes the clients of `connect(replica)`. Close them first, so that they release their locks. */
  override close(): Promise<void> {
    const closed = super.close()
    this.#inProcess.close(closed)
    return closed
  }

  /**
   * Calls a JSON command of the store, and resolves with its result. Rejects with a `CommandError` like {@link
   * propose}. If the function throws, that is a `CallError` with the thrown code and message, and nothing has changed.
   */
  async call<Name extends JsonName<Machine>>(
    name: Name,
    ...args: JsonArguments<Machine, Name>
  ): Promise<JsonResult<Machine, Name>> {
    this.#assertKeys()
    const { group, parse } = built(() => {
      const { command, parse } = jsonCall<JsonResult<Machine, Name>>(name, args)
      return { group: encodeGroup([command]), parse }
    })
    return parse(await this.request(group, this.keys?.calls.reads(name) ? 'linearizable' : 'log'))
  }

  // Sets a key. This call and the following ones require a `KeyValueStore`, and behave like those of `Client`.

  async put(key: Bytes, value: Bytes, options: PutOptions = {}): Promise<void> {
    return this.#call(() => calls.put(key, value, options))
  }

  /**
   * Resolves with the value as text, or null if the key does not exist. The read is linearizable, and bypasses the log.
   */
  async get(key: Bytes): Promise<string | null> {
    this.#assertKeys()
    const { command, parse } = built(() => calls.get(key))
    return parse(await this.request(encodeGroup([command]), 'linearizable'))
  }

  /** Resolves with whether the key existed. */
  async delete(key: Bytes): Promise<boolean> {
    return this.#call(() => calls.remove(key))
  }

  async increment(key: Bytes, by?: number): Promise<number> {
    return this.#call(() => calls.increment(key, by))
  }

  async transaction(transaction: Transaction): Promise<TransactionResponse> {
    return this.#call(() => calls.transaction(transaction))
  }

  async #call<Result>(make: () => calls.Call<Result>): Promise<Result> {
    this.#assertKeys()
    const { command, parse } = built(make)
    return parse(await this.propose(command))
  }

  /** Another state machine would misinterpret the bytes as one of its own commands. */
  #assertKeys(): void {
    if (this.#machine instanceof KeyValueMachine) return
    const why = 'this method requires a KeyValueStore; use propose() with other state machines'
    throw new CommandError(ErrorCode.badCommand, 'refused', why)
  }
}
