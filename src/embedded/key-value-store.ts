import { assertNames } from '../consensus/execution/arguments.ts'
import type { MachineFactory } from '../consensus/execution/machine.ts'
import { ErrorCode } from '../core/base/errors.ts'
import { RedisScripts } from '../server/redis/script-runner.ts'
import { checkCommands } from '../store/json/check.ts'
import type { CheckedCommands, JsonCommands } from '../store/json/types.ts'
import { KeyValueMachine } from '../store/key-value/machine.ts'

export interface KeyValueStoreOptions<Commands extends JsonCommands = JsonCommands> {
  /**
   * Your own commands: functions over keys with JSON values, which `Replica.call` and `Client.call` call by name.
   *
   * The functions run on every replica, so they must be deterministic: they may use only their transaction or values,
   * their arguments, `agreedTime` and `machineVersion`, and no clock, randomness or file.
   */
  readonly commands?: (Commands & JsonCommands & NoInfer<CheckedCommands<Commands>>) | undefined
  /**
   * The version of the commands; by default their highest `since`. To change what a function does, increment it, and
   * keep the old behaviour while `machineVersion()` is lower, because a restart replays old calls (docs/releases.md).
   */
  readonly version?: number | undefined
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
    assertNames('a KeyValueStore', options, ['commands', 'version'], ErrorCode.configuration)
    const { commands, version } = options
    if (commands !== undefined || version !== undefined) checkCommands(commands, version)
    super(undefined, new RedisScripts(), random, commands, version)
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
 * Returns a factory for `new KeyValueStore({ commands, version })`; see {@link KeyValueStoreOptions}. Throws an
 * `EpaxosError` with code `configuration` if a command or an option is invalid.
 */
export function jsonMachine<Commands extends JsonCommands>(
  commands: Commands & NoInfer<CheckedCommands<Commands>>,
  options: Pick<KeyValueStoreOptions, 'version'> = {},
): JsonMachine<Commands> {
  assertNames('a jsonMachine', options, ['version'], ErrorCode.configuration)
  const { version } = options
  checkCommands(commands, version)
  return { commands, create: () => new KeyValueStore<Commands>({ commands, version }) }
}
