/** Faults for the storage tests. None of them corrupts a structure that LMDB itself reads. */
import { readFileSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { DataReader } from '../../../src/consensus/storage/inspected.ts'
import type { Random } from '../../support/random.ts'

/** Runs `body` while a property of a built-in object has another value. Native code is not affected. */
export async function replacing<T>(object: object, name: string, value: unknown, body: () => T): Promise<Awaited<T>> {
  const original = Object.getOwnPropertyDescriptor(object, name) as PropertyDescriptor
  Object.defineProperty(object, name, { value, configurable: true })
  syncBuiltinESMExports()
  try {
    return await body()
  } finally {
    Object.defineProperty(object, name, original)
    syncBuiltinESMExports()
  }
}

/** Returns a function that fails like a system call. */
export function failing(code: string): () => never {
  return () => {
    throw Object.assign(new Error(`${code}: injected`), { code })
  }
}

/** Runs a process whose system calls of this name fail at the path, once or from then on. */
export function refusing(call: string, path: string, error: string, when: string): string[] {
  const inject = ['-e', `trace=${call}`, '-e', `inject=${call}:error=${error}:when=${when}`]
  // Strace counts the calls of each thread.
  return ['env', 'UV_THREADPOOL_SIZE=1', 'strace', '-f', '-o', '/dev/null', '-P', path, ...inject]
}

/** The records of an LMDB data file, read without LMDB. */
export function recordsOf(path: string) {
  const reader = new DataReader('file', path, /journal.data\.mdb$/.test(path) ? 'journal' : null)
  try {
    return [...reader.records(0)]
  } finally {
    reader.close()
  }
}

/** Flips a bit within a value of an LMDB data file, and returns which. LMDB does not interpret values. */
export function flipInValue(path: string, random: Random): string {
  const { key, value } = random.pick(recordsOf(path))
  const bit = random.below(8 * value.length)
  const file = readFileSync(path)
  // Free pages may hold earlier copies.
  for (let at = file.indexOf(value); at >= 0; at = file.indexOf(value, at + value.length)) flipBit(file, 8 * at + bit)
  writeFileSync(path, file)
  return `bit ${bit} of value ${key} in ${path}`
}

/** Flips a bit in place, and returns the bytes. */
export function flipBit(bytes: Buffer, bit: number): Buffer {
  bytes[bit >>> 3] = (bytes[bit >>> 3] as number) ^ (1 << (bit & 7))
  return bytes
}
