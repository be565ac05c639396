import { ErrorCode } from '../../consensus/base/errors.ts'
import { assertNames } from '../../consensus/execution/arguments.ts'
import type { MachineFactory } from '../../consensus/execution/machine.ts'
import { checkCommands } from '../../store/json/check.ts'
import type { JsonCommands } from '../../store/json/types.ts'
import { KeyValueMachine } from '../../store/key-value/machine.ts'
import { RedisScripts } from './script-runner.ts'

export interface KeyValueStoreOptions<Commands extends JsonCommands = JsonCommands> {
  /**
   * Your own commands: functions over keys with JSON values, which `Replica.call` and `Client.call` call by name.
   *
   * The functions run on every replica, so they must be deterministic: they may use only their values and arguments
   * (both are copies) and `agreedTime`, and no clock, randomness or file. Never change the behaviour of a function,
   * because journals replay old calls: add a new command and keep the old one.
   */
  readonly commands?: (Commands & JsonCommands) | undefined
}

/** The key-value store with Redis scripting. All replicas need it, even those that serve no Redis clients. */
export class KeyValueStore<Commands extends JsonCommands = Record<never, never>> extends KeyValueMachine {
  /** The commands as they were passed in, so that a test can call their functions directly. */
  readonly commands: Commands

  /**
   * Throws an `EpaxosError` with code `configuration` if an option or a command is invalid.
   *
   * @param random returns a number from 0 to 1; tests pass a seeded generator
   */
  constructor(options: KeyValueStoreOptions<Commands> = {}, random?: () => number) {
    assertNames('a KeyValueStore', options, ['commands'], ErrorCode.configuration)
    const { commands } = options
    if (commands !== undefined) checkCommands(commands)
    super(undefined, new RedisScripts(), random, commands)
    this.commands = commands ?? ({} as Commands)
  }
}

/** What {@link jsonMachine} returns. It holds no state, so any number of replicas may share it. */
export interface JsonMachine<Commands extends JsonCommands = JsonCommands>
  extends MachineFactory<KeyValueStore<Commands>> {
  /** The commands as they were passed in, so that a test can call their functions directly. */
  readonly commands: Commands
}

/**
 * Returns a factory for `new KeyValueStore({ commands })`; see {@link KeyValueStoreOptions.commands}. Throws an
 * `EpaxosError` with code `configuration` if a command is invalid.
 */
export function jsonMachine<Commands extends JsonCommands>(commands: Commands): JsonMachine<Commands> {
  checkCommands(commands)
  return { commands, create: () => new KeyValueStore<Commands>({ commands }) }
}
