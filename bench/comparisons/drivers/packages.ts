/** The parts of BullMQ and ioredis that benchmarks use. They are not dependencies, so their own types may be absent. */
import type { EventEmitter } from 'node:events'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { ROOT } from '../../harness/result.ts'
import { APPLICATIONS } from './redis.ts'

interface Closable {
  close(): Promise<void>
}

interface Packages {
  bullmq: {
    Queue: new (name: string, options: object) => Closable & { add(name: string, data: object): Promise<unknown> }
    Worker: new (name: string, run: () => Promise<unknown>, options: object) => Closable & EventEmitter
  }
  ioredis: new (
    options: object,
  ) => {
    set(key: string, value: string): Promise<unknown>
    get(key: string): Promise<unknown>
    disconnect(): void
  }
}

/** Loads a package of {@link APPLICATIONS}, which must be installed. */
export function load<Name extends keyof Packages>(name: Name): Packages[Name] {
  return createRequire(join(ROOT, APPLICATIONS, 'package.json'))(name)
}
