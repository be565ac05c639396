import { ResendCredit } from '../../../consensus/node/base/resend-credit.ts'
import type { Principal } from '../../auth/accounts.ts'
import { commandOf, PLAN_BYTES, type PlanGroup, setBack } from '../planning/group.ts'
import { cachingBytes, type Plan } from '../planning/plan.ts'
import { COPIES } from '../resp/parser.ts'

/** A pipeline may be resent as a whole once for the text of a script, and for each attempt to find its keys. */
const RESENDS = 5

interface Waiting {
  plan: Plan
  /** The client's identity when the plan was made. */
  readonly principal: Principal | null
  arrivedMs: number | undefined
  /** Whether the plan has been in the log without effect. */
  readonly isResend: boolean
  /** No older plan may share a group with this one. */
  startsGroup: boolean
}

type Source = Pick<PlanGroup, 'principal' | 'arrivalsMs'> & { readonly plans: readonly Plan[] }

/** The size of a plan's store commands. */
export function bytesOf(plan: Plan): number {
  return (commandOf(plan)?.length ?? 0) + cachingBytes(plan)
}

/** A time of arrival, moved so that the time from `sinceMs` to `nowMs` does not count as age. All are in ms. */
export function discounted(arrivedMs: number, sinceMs: number, nowMs: number): number {
  return Math.min(arrivedMs + nowMs - sinceMs, nowMs)
}

/** The plans of a connection that are in no group. They come before the commands that are not parsed yet. */
export class PendingPlans {
  readonly credit = new ResendCredit(RESENDS)
  /** The size of the store commands. Only this class changes it. */
  bytes = 0
  #extraBytes = 0
  /** The oldest plan is the last. */
  readonly #stack: Waiting[] = []

  get isEmpty(): boolean {
    return this.#stack.length === 0
  }

  /** The memory of the plans, in bytes. */
  get heldBytes(): number {
    return COPIES * this.bytes + PLAN_BYTES * this.#stack.length + this.#extraBytes
  }

  /** Adds plans that are older than all others: those of a group, or the `plans` that replace its last ones. */
  prepend(group: Source, isResend = false, plans = group.plans): void {
    const { principal, arrivalsMs } = group
    for (let at = plans.length - 1; at >= 0; at--) {
      const plan = plans[at] as Plan
      const arrivedMs = arrivalsMs[group.plans.length - plans.length + at]
      this.#stack.push({ plan, principal, arrivedMs, isResend, startsGroup: false })
      this.bytes += bytesOf(plan)
      this.#extraBytes += plan.extraBytes ?? 0
    }
  }

  /** Takes the time between these two, in ms, off the age of the plans. */
  discount(sinceMs: number, nowMs: number): void {
    for (const each of this.#stack) each.arrivedMs &&= discounted(each.arrivedMs, sinceMs, nowMs)
  }

  /** Keeps the plans that are prepended next out of the group of the present ones. */
  separate(): void {
    const oldest = this.#stack.at(-1)
    if (oldest !== undefined) oldest.startsGroup = true
  }

  /**
   * Moves the oldest plans into an empty group, as far as they fit and the credit lasts. The first plan of a group
   * that {@link PlanGroup.isFirst} needs no credit.
   */
  fill(group: PlanGroup): void {
    while (!this.isEmpty && !group.isFull) {
      const { plan, principal, arrivedMs, isResend, startsGroup } = this.#stack.at(-1) as Waiting
      if (startsGroup && !group.isEmpty) return
      const cost = isResend ? bytesOf(plan) : 0
      const isPaid = cost <= this.credit.bytes || (group.isFirst && group.isEmpty)
      if (!isPaid || !group.add(plan, principal, arrivedMs)) return
      this.credit.spend(cost)
      this.bytes -= bytesOf(plan)
      this.#extraBytes -= plan.extraBytes ?? 0
      this.#stack.pop()
    }
  }

  /** Applies {@link setBack} to the plans behind the oldest one. */
  setBack(): void {
    for (const waiting of this.#stack.slice(0, -1)) {
      this.bytes -= bytesOf(waiting.plan)
      waiting.plan = setBack(waiting.plan)
      this.bytes += bytesOf(waiting.plan)
    }
  }
}
