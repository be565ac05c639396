import type { Client } from '../../client/index.ts'
import { RESERVED_PREFIXES } from '../../store/encoding/reserved-keys.ts'
import { clientOf } from '../base/connect.ts'
import { reported } from '../base/http.ts'
import { Exit } from '../base/output.ts'
import { configurationError, type ParsedInput } from '../base/settings.ts'
import type { raiseTokens } from '../definitions/client-commands.ts'

/** A floor has at most 15 digits, which keeps tokens below 2⁵³. */
const FLOOR = /^[1-9]\d{0,14}$/

/** Raises the token floor of locks and of elections. Resolves with the exit code. */
export function runRaiseTokens(given: ParsedInput<typeof raiseTokens.flags>): Promise<number> {
  const [floor = ''] = given.positionals
  if (!FLOOR.test(floor))
    throw configurationError(`invalid FLOOR: must be a positive integer of at most 15 digits, got ${floor}`)
  return reported(true, async () => {
    const client = await clientOf(given)
    try {
      const floors = await Promise.all(RESERVED_PREFIXES.map((key) => raise(client, key, floor)))
      process.stdout.write(`New tokens and terms are greater than ${Math.min(...floors)}.\n`)
      return Exit.done
    } finally {
      await client.close()
    }
  })
}

/** Stores the floor under the key unless a higher one is there. Resolves with the floor that applies now. */
async function raise(client: Client, key: string, floor: string): Promise<number> {
  for (;;) {
    const current = await client.get(key)
    if (FLOOR.test(current ?? '') && Number(current) >= Number(floor)) return Number(current)
    if (await client.compareAndSet(key, current, floor)) return Number(floor)
  }
}
