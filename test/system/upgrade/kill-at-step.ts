/**
 * Preloaded into a replica, this kills it with SIGKILL at the step of an upgrade that the query of its URL names:
 *
 * - `version`: the identity file has begun to require another format.
 * - `unfinished checkpoint`: the first checkpoint of the next epoch is written, but lacks its name.
 * - `checkpoint`: that checkpoint has its name.
 */
import { existsSync, promises, readFileSync, writeSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

const step = decodeURIComponent(new URL(import.meta.url).search.slice(1))

function reach(reached: string): void {
  if (reached !== step) return
  writeSync(2, `killed at its ${step}\n`)
  process.kill(process.pid, 'SIGKILL')
}

const formatIn = (path: string): number => JSON.parse(readFileSync(path, 'utf8')).formatVersion

const { rename } = promises
promises.rename = async (from, to) => {
  const raises = `${to}`.endsWith('identity.json') && existsSync(to) && formatIn(`${from}`) > formatIn(`${to}`)
  const isCheckpoint = /checkpoints.\d+$/.test(`${to}`)
  if (isCheckpoint) reach('unfinished checkpoint')
  await rename(from, to)
  if (raises) reach('version')
  if (isCheckpoint) reach('checkpoint')
}
syncBuiltinESMExports()
