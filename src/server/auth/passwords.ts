import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'
import { type Credentials, credentialsOf, isPassword } from '../../store/users/credentials.ts'

/** The maximum number of passwords queued for hashing. */
const MAX_WAITING = 1000
/** The maximum number of queued passwords per address, so that one address cannot fill the queue. */
const MAX_PER_ADDRESS = 50
/**
 * The maximum number of attempts that wait for an identical one. Each retains its connection, even a closed one. One
 * check may have half of them, which is as many unauthenticated connections as a port keeps open.
 */
const MAX_DUPLICATES = 512

const TOO_MANY = 'too many pending password checks'

/**
 * Hashes the plaintext passwords that HTTP and Redis clients send. A hash takes about 200 ms of CPU time. Hashes run in
 * the thread pool, one at a time because the journal is written there too, and round-robin by address. A correct
 * password is cached as a digest with a per-process key, until its user changes.
 */
export class Passwords {
  readonly #key = randomBytes(32)
  readonly #known = new WeakMap<Credentials, Uint8Array>()
  /** The checks in progress, by address, salt and digest: identical attempts share one check. */
  readonly #running = new Map<string, { readonly result: Promise<boolean>; duplicates: number }>()
  /** The queued hashes by address, in round-robin order. */
  readonly #queues = new Map<string, (() => Promise<void>)[]>()
  #waiting = 0
  #duplicates = 0
  #isHashing = false

  isKnown(password: string, credentials: Credentials): boolean {
    const known = this.#known.get(credentials)
    return known !== undefined && timingSafeEqual(known, this.#digest(password))
  }

  /**
   * @param before resolves when the check may start; until then the check is not queued
   * @returns whether the password is correct; rejects like {@link make}, or like `before`
   */
  check(password: string, credentials: Credentials, address: string, before: () => Promise<void>): Promise<boolean> {
    const digest = this.#digest(password)
    const name = `${address} ${Buffer.from(credentials.salt).toString('hex')} ${digest.toString('hex')}`
    const running = this.#running.get(name)
    if (running !== undefined) {
      // A check takes no more room than it leaves, so that clients with an old password do not crowd out the others.
      const room = MAX_DUPLICATES - this.#duplicates
      if (running.duplicates >= room) return Promise.reject(new EpaxosError(ErrorCode.busy, TOO_MANY))
      running.duplicates++
      this.#duplicates++
      return running.result
    }
    const result: Promise<boolean> = this.#check(password, credentials, address, before).finally(() => {
      this.#duplicates -= started.duplicates
      this.#running.delete(name)
    })
    const started = { result, duplicates: 0 }
    this.#running.set(name, started)
    return result
  }

  /** Derives the stored credentials. Rejects with an `EpaxosError` with code `busy` if the queue is full. */
  make(password: string, address: string): Promise<Credentials> {
    return this.#enqueue(address, () => credentialsOf(password))
  }

  async #check(
    password: string,
    credentials: Credentials,
    address: string,
    before: () => Promise<void>,
  ): Promise<boolean> {
    await before()
    if (this.isKnown(password, credentials)) return true
    const isCorrect = await this.#enqueue(address, () => isPassword(password, credentials))
    if (isCorrect) this.#known.set(credentials, this.#digest(password))
    return isCorrect
  }

  async #enqueue<Result>(address: string, hash: () => Promise<Result>): Promise<Result> {
    const queue = this.#queues.get(address) ?? []
    if (this.#waiting >= MAX_WAITING || queue.length >= MAX_PER_ADDRESS) throw new EpaxosError(ErrorCode.busy, TOO_MANY)
    this.#waiting++
    this.#queues.set(address, queue)
    return new Promise((resolve, reject) => {
      queue.push(() => hash().then(resolve, reject))
      if (!this.#isHashing) void this.#hashAll()
    })
  }

  async #hashAll(): Promise<void> {
    this.#isHashing = true
    // An address that is re-inserted is visited again, after the others.
    for (const [address, queue] of this.#queues) {
      this.#queues.delete(address)
      const next = queue.shift() as () => Promise<void>
      if (queue.length > 0) this.#queues.set(address, queue)
      this.#waiting--
      await next()
    }
    this.#isHashing = false
  }

  #digest(password: string): Buffer {
    return createHmac('sha256', this.#key).update(password).digest()
  }
}

/** The failed logins allowed without a delay: per user and address, and per address. */
const FREE_PER_USER = 5
const FREE_PER_ADDRESS = 50

/** The delay before the next attempt doubles with each failure. */
const FIRST_PAUSE_MS = 100
const MAX_PAUSE_MS = 5000

/** An attempt that would have to wait longer than this behind other attempts is refused. */
const MAX_WAIT_MS = 10_000

/** The failure count resets after this long without a failure. */
const RESET_MS = 60_000

const MAX_REMEMBERED = 10_000

interface Failures {
  count: number
  lastMs: number
  /** The earliest time of the next attempt. */
  nextMs: number
}

/**
 * Throttles password guessing. Failures are counted per address, so an attacker elsewhere cannot lock a user out, and
 * an attacker at the same address delays the user by a few seconds at most.
 */
export class LoginThrottle {
  /** The failure records, ordered by their latest failure. */
  readonly #failures = new Map<string, Failures>()
  readonly #now: () => number

  constructor(now: () => number = () => performance.now()) {
    this.#now = now
  }

  get size(): number {
    return this.#failures.size
  }

  /** Resolves when the attempt may proceed. Rejects with an `EpaxosError` with code `busy` if too many are waiting. */
  async waitForSlot(address: string, user: string): Promise<void> {
    const waitMs = this.waitMs(address, user)
    if (waitMs > MAX_WAIT_MS) throw new EpaxosError(ErrorCode.busy, 'too many failed logins from this address')
    if (waitMs > 0) await pause(waitMs, undefined, { ref: false })
  }

  /** Reserves the next slot for an attempt, and returns how long the attempt must wait for it. */
  waitMs(address: string, user: string): number {
    const nowMs = this.#now()
    const [own, all] = [this.#failures.get(keyOf(address, user)), this.#failures.get(address)]
    const atMs = Math.max(nowMs, nextOf(own, FREE_PER_USER, nowMs), nextOf(all, FREE_PER_ADDRESS, nowMs))
    if (atMs - nowMs > MAX_WAIT_MS) return atMs - nowMs
    if (own !== undefined) own.nextMs = atMs + pauseAfter(own.count - FREE_PER_USER)
    if (all !== undefined) all.nextMs = atMs + pauseAfter(all.count - FREE_PER_ADDRESS)
    return atMs - nowMs
  }

  failed(address: string, user: string): void {
    const nowMs = this.#now()
    for (const [key, free] of [[keyOf(address, user), FREE_PER_USER] as const, [address, FREE_PER_ADDRESS] as const]) {
      const before = this.#failures.get(key)
      const count = before === undefined || nowMs - before.lastMs > RESET_MS ? 1 : before.count + 1
      const nextMs = Math.max(before?.nextMs ?? 0, nowMs + pauseAfter(count - free))
      this.#failures.delete(key)
      this.#failures.set(key, { count, lastMs: nowMs, nextMs })
    }
    for (const key of this.#failures.keys()) {
      if (this.#failures.size <= MAX_REMEMBERED) return
      this.#failures.delete(key)
    }
  }

  retractFailure(address: string, user: string): void {
    for (const failures of [this.#failures.get(keyOf(address, user)), this.#failures.get(address)]) {
      if (failures !== undefined && failures.count > 0) failures.count--
    }
  }

  succeeded(address: string, user: string): void {
    this.#failures.delete(keyOf(address, user))
  }
}

/** The name is whatever a client has sent, up to 16 KiB, and can be a slice of the text that has its password. */
function keyOf(address: string, user: string): string {
  return createHash('sha256').update(`${address} ${user}`).digest('base64')
}

function nextOf(failures: Failures | undefined, free: number, nowMs: number): number {
  if (failures === undefined || failures.count < free || nowMs - failures.lastMs > RESET_MS) return 0
  return failures.nextMs
}

/** @param beyond the number of failures beyond the free ones */
function pauseAfter(beyond: number): number {
  return beyond < 0 ? 0 : Math.min(FIRST_PAUSE_MS * 2 ** beyond, MAX_PAUSE_MS)
}
