/** What the JavaScript clients share. See ../recipes.ts for their environment and output. */
import { readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'

export const { PASSWORD: password, KEY: key, ROLE: role, CA: ca } = process.env

/** Calls `write` with 1, 2, 3 and so on, one call at a time. A call that fails is not repeated. */
export async function writeForever(library, write) {
  const manifest = new URL(`node_modules/${library}/package.json`, import.meta.url)
  console.log(`version ${JSON.parse(readFileSync(manifest)).version}`)
  for (let id = 1; ; id++) {
    try {
      await write(id)
      console.log(`added ${id}`)
    } catch (error) {
      console.log(`failed ${id} ${error}`)
    }
    await pause(200)
  }
}
