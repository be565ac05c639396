import { KeyValueMachine } from '../../store/key-value.ts'
import { RedisScripts } from './script-runner.ts'

/** The key-value store with the scripts of Redis. All replicas need it, also those that serve no clients of Redis. */
export class KeyValueStore extends KeyValueMachine {
  /** @param random from 0 to 1; a test passes one that it can repeat */
  constructor(random?: () => number) {
    super(undefined, new RedisScripts(), random)
  }
}
