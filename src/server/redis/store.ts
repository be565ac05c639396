import { KeyValueMachine } from '../../store/key-value/machine.ts'
import { RedisScripts } from './script-runner.ts'

/** The key-value store with Redis scripting. All replicas need it, even those that serve no Redis clients. */
export class KeyValueStore extends KeyValueMachine {
  /** @param random returns a number from 0 to 1; tests pass a seeded generator */
  constructor(random?: () => number) {
    super(undefined, new RedisScripts(), random)
  }
}
