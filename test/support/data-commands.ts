import { collectionCommand } from '../../src/store/collection-command.ts'
import type { Bytes, Ttl } from '../../src/store/commands.ts'

// Builders for Redis commands on strings and keys, for tests that work below the Redis port. The results are RESP3.

export const existsCommand = (key: Bytes): Uint8Array => collectionCommand('exists', [key])
export const getAndDeleteCommand = (key: Bytes): Uint8Array => collectionCommand('getdel', [key])
export const appendCommand = (key: Bytes, part: Bytes): Uint8Array => collectionCommand('append', [key], [part])
export const flushAllCommand = (): Uint8Array => collectionCommand('flushall', [])

/** Deletes keys, and interferes with all commands, as a flush does. */
export const wideDeleteCommand = (keys: readonly Bytes[]): Uint8Array => collectionCommand('del', keys, [], 3, true)

export function getAndExpireCommand(key: Bytes, ttl: Ttl | 'persist'): Uint8Array {
  const options = ttl === 'persist' ? ['PERSIST'] : 'inMs' in ttl ? ['PX', `${ttl.inMs}`] : ['PXAT', `${ttl.atMs}`]
  return collectionCommand('getex', [key], options)
}

export function incrementFloatCommand(key: Bytes, by: string): Uint8Array {
  return collectionCommand('incrbyfloat', [key], [by])
}

export function setRangeCommand(key: Bytes, offset: number, part: Bytes): Uint8Array {
  return collectionCommand('setrange', [key], [String(offset), part])
}

export function setBitCommand(key: Bytes, offset: number, bit: 0 | 1): Uint8Array {
  return collectionCommand('setbit', [key], [String(offset), String(bit)])
}

export function renameCommand(from: Bytes, to: Bytes, onlyIfAbsent = false): Uint8Array {
  return collectionCommand(onlyIfAbsent ? 'renamenx' : 'rename', [from, to])
}

export function copyCommand(from: Bytes, to: Bytes, replace = false): Uint8Array {
  return collectionCommand('copy', [from, to], replace ? ['REPLACE'] : [])
}
