import type { Lanes } from '../../../../src/core/base/chunks.ts'
import { ResultOutcome, readResult } from '../../../../src/store/encoding/command-results.ts'
import { getCommand } from '../../../../src/store/encoding/commands.ts'
import { ALL_ROLES, parseGrant, Roles } from '../../../../src/store/encoding/roles.ts'
import { ITERATIONS } from '../../../../src/store/users/credentials.ts'
import { ID_BYTES, putUserCommand } from '../../../../src/store/users/users.ts'
import type { Random } from '../../../support/random.ts'
import { Violation } from '../checks/violation.ts'
import type { World } from '../cluster/world.ts'
import type { KeyWorkload, Step } from '../workloads/string-clients.ts'

const USERS = ['ann', 'bob', 'eve']
const ROLES = [ALL_ROLES, new Roles([parseGrant('read')])]

/**
 * Changes users. Each change is conditional on the user list of some replica, against which it was authorized. No
 * list occurs twice, because each change sets a new password. So at most one change per list may be applied.
 */
export class Administrators implements KeyWorkload {
  readonly #world: World
  /** Returns the hash of the user list of a random replica; null if that replica is down. */
  readonly #usersOf: (random: Random) => Lanes | null
  /** The hashes of the user lists to which a change was applied. */
  readonly #changed = new Set<string>()

  constructor(world: World, usersOf: (random: Random) => Lanes | null) {
    this.#world = world
    this.#usersOf = usersOf
  }

  draw(random: Random): Step {
    const users = this.#usersOf(random)
    if (users === null) return this.last()
    const bytes = (length: number) => Uint8Array.from({ length }, () => random.below(256))
    const credentials = { salt: bytes(16), iterations: ITERATIONS, storedKey: bytes(32), serverKey: bytes(32) }
    return {
      command: putUserCommand(random.pick(USERS), credentials, random.pick(ROLES), users, bytes(ID_BYTES)),
      onResult: (result) => {
        const { outcome } = readResult(result)
        if (outcome === ResultOutcome.unmet) this.#world.counters.add('changes of users that came too late')
        else if (outcome === ResultOutcome.done) this.#done(users)
        else throw new Violation('Users', `a change has the outcome ${outcome}`)
        return null
      },
    }
  }

  /** The replicas are compared with each other, users included. */
  last(): Step {
    return { command: getCommand(USERS[0] as string), isRead: true, onResult: () => null }
  }

  #done({ lo, hi }: Lanes): void {
    const users = `${lo} ${hi}`
    if (this.#changed.has(users)) throw new Violation('Users', `two changes were done for the same users: ${users}`)
    this.#changed.add(users)
    this.#world.counters.add('changes of users')
  }
}
