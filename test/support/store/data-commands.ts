import type { Bytes, Ttl } from '../../../src/store/encoding/commands.ts'
import { dataCommand } from '../../../src/store/encoding/data-command.ts'

// Builders for Redis commands on strings and keys, for tests that work below the Redis port. The results are RESP3.

export const existsCommand = (key: Bytes): Uint8Array => dataCommand('exists', [key])
export const getAndDeleteCommand = (key: Bytes): Uint8Array => dataCommand('getdel', [key])
export const appendCommand = (key: Bytes, part: Bytes): Uint8Array => dataCommand('append', [key], [part])
export const flushAllCommand = (): Uint8Array => dataCommand('flushall', [])

/** Deletes keys, and interferes with all commands, as a flush does. */
export const wideDeleteCommand = (keys: readonly Bytes[]): Uint8Array => dataCommand('del', keys, [], 3, true)

export function getAndExpireCommand(key: Bytes, ttl: Ttl | 'persist'): Uint8Array {
  const options = ttl === 'persist' ? ['PERSIST'] : 'inMs' in ttl ? ['PX', `${ttl.inMs}`] : ['PXAT', `${ttl.atMs}`]
  return dataCommand('getex', [key], options)
}

export function incrementFloatCommand(key: Bytes, by: string): Uint8Array {
  return dataCommand('incrbyfloat', [key], [by])
}

export function setRangeCommand(key: Bytes, offset: number, part: Bytes): Uint8Array {
  return dataCommand('setrange', [key], [String(offset), part])
}

export function setBitCommand(key: Bytes, offset: number, bit: 0 | 1): Uint8Array {
  return dataCommand('setbit', [key], [String(offset), String(bit)])
}

export function renameCommand(from: Bytes, to: Bytes, onlyIfAbsent = false): Uint8Array {
  return dataCommand(onlyIfAbsent ? 'renamenx' : 'rename', [from, to])
}

export function copyCommand(from: Bytes, to: Bytes, replace = false): Uint8Array {
  return dataCommand('copy', [from, to], replace ? ['REPLACE'] : [])
}
