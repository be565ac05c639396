import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { timeoutFor } from '../../support/time-limits.ts'
import { check } from '../../verify/linearizability/checker.ts'
import { keyValueModel } from '../../verify/simulator/workloads/key-value-model.ts'
import { Clients } from './clients.ts'
import { type Arena, FAULTS } from './faults.ts'
import { writeHistory } from './history-file.ts'

export interface RoundOptions {
  readonly name: string
  /** The names of the faults. */
  readonly faults: readonly string[]
  /** Where its history is written. */
  readonly folder: string
}

export interface Round {
  readonly operations: number
  readonly unknown: number
  readonly refused: number
  readonly increments: number
  readonly longestMs: number
}

/** A guarantee of the product was violated. */
export class Violation extends Error {
  override readonly name = 'Violation'
}

/** How long replicas may take to reach the same state once all faults are gone. */
export const CONVERGE_MS = 20_000

/**
 * Clients work while faults come and go. Then everything is healed: all open operations must end, all replicas must
 * reach the same state, and what the clients saw must be linearizable. Throws a {@link Violation} otherwise.
 */
export async function playRound(arena: Arena, { name, faults, folder }: RoundOptions): Promise<Round> {
  const { cluster, random } = arena
  const urls = [...cluster.ids, ...cluster.followerIds].map((id) => cluster.urls(id))
  const redisPorts = cluster.ids.map((id) => cluster.redisPort(id))
  const clients = await Clients.start(urls, redisPorts, random, name)
  const history = join(folder, `${name}.jsonl`)
  try {
    for (const fault of faults) {
      await pause(random.next() * 1000)
      await FAULTS[fault]?.(arena)
    }
    await promised('every replica is ready again', () => cluster.allReady())
    await clients.stop()
    const { crashes } = cluster
    if (crashes.length > 0) throw new Violation(crashes.join('\n'))
    await promised('all replicas execute the same', () => cluster.converged(timeoutFor(CONVERGE_MS)))
    const counter = await clients.readAll()
    writeHistory(history, clients.history)
    judge(clients, counter)
    await promised('all replicas have executed the same', () => cluster.converged(timeoutFor(CONVERGE_MS)))
  } catch (error) {
    writeHistory(history, clients.history)
    if (error instanceof Violation) error.message += `\nthe history: ${history}`
    throw error
  } finally {
    await clients.close()
  }
  return roundOf(clients)
}

export function roundOf(clients: Clients): Round {
  const unknown = clients.history.filter(({ output }) => output === null).length
  const { refused, longestMs, count } = clients
  return { operations: clients.history.length, unknown, refused, increments: count.acknowledged, longestMs }
}

/** Checks the clients' history and the value of their counter. */
export function judge({ history, count }: Clients, counter: number): void {
  if (counter < count.acknowledged || counter > count.acknowledged + count.unknown) {
    throw new Violation(
      `${count.acknowledged} increments were acknowledged, ${count.unknown} are unknown, the counter is ${counter}`,
    )
  }
  const verdict = check(keyValueModel, history)
  if (!verdict.linearizable) throw new Violation(`not linearizable:\n${verdict.window}`)
}

export async function promised(what: string, wait: () => Promise<void>): Promise<void> {
  try {
    await wait()
  } catch (error) {
    throw new Violation(`${what}: ${(error as Error).message}`, { cause: error })
  }
}
