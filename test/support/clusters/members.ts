import { initialMembership, type Membership } from '../../../src/core/protocol/membership.ts'

const made = new Map<string, Membership>()

/** Returns the address of the member with this id on the simulated network. */
export function memberAddress(id: number): string {
  return `replica-${id}:7100`
}

/** The URL at which the client library reaches the replica with this peer address. */
export function urlOf(address: string): string {
  return `ws://${address}/client`
}

/** Returns epoch 0 with `count` members, at addresses that are never dialled; the same value for the same arguments. */
export function members(count: number, fastCrashes?: number): Membership {
  const key = `${count} ${fastCrashes}`
  let value = made.get(key)
  if (value === undefined) {
    const addresses = Array.from({ length: count }, (_, id) => memberAddress(id))
    value = initialMembership(addresses, { fastCrashes })
    made.set(key, value)
  }
  return value
}
