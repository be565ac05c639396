import { once } from 'node:events'
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'

export const HOST = '127.0.0.1'

/** The members of a cluster on this machine, by site. */
export interface Network {
  /** The round trips between the sites, in ms. */
  readonly roundTripMs: readonly (readonly number[])[]
  /** The port on which each member listens for its peers. */
  readonly peerPorts: readonly number[]
  /** The port at which the peers reach each member. */
  readonly relayPorts: readonly number[]
  pids(): readonly number[]
}

/**
 * Starts a relay in front of each member, which delays both directions of every connection by half the round trip
 * between the sites. Resolves with a function that stops the relays. Works only on Linux.
 */
export async function delayLinks({ roundTripMs, peerPorts, relayPorts, pids }: Network): Promise<() => void> {
  const sockets = new Set<Socket>()
  const relay = (caller: Socket, to: number) => {
    const tripMs = roundTripMs[siteOf(caller, pids())]?.[to]
    if (tripMs === undefined) return void caller.destroy()
    const callee = connect({ host: HOST, port: peerPorts[to] as number, noDelay: true })
    for (const socket of [caller, callee]) {
      sockets.add(socket.on('error', () => {}).on('close', () => sockets.delete(socket)))
    }
    carry(caller, callee, tripMs / 2)
    carry(callee, caller, tripMs / 2)
  }
  const servers = relayPorts.map((port, to) =>
    createServer({ noDelay: true }, (caller) => relay(caller, to)).listen(port, HOST),
  )
  await Promise.all(servers.map((server) => once(server, 'listening')))
  return () => {
    for (const server of servers) server.close()
    for (const socket of sockets) socket.destroy()
  }
}

function carry(from: Socket, to: Socket, delayMs: number): void {
  // Timers of equal duration fire in order. They have a resolution of 1 ms.
  const later = (action: () => void) => setTimeout(action, Math.round(delayMs))
  from.on('data', (bytes) => later(() => to.write(bytes)))
  from.on('close', () => later(() => to.destroySoon()))
}

/**
 * Returns the index of the process that owns the other end of the connection, or -1. The relay's address cannot
 * identify the caller, because all members of etcd must know a peer by the same address.
 */
function siteOf({ remotePort = 0, localPort = 0 }: Socket, pids: readonly number[]): number {
  const address = (port: number) => `0100007F:${port.toString(16).toUpperCase().padStart(4, '0')}`
  const ends = `${address(remotePort)} ${address(localPort)}`
  const lines = readFileSync('/proc/net/tcp', 'latin1').split('\n')
  const line = lines.find((one) => one.includes(ends)) ?? ''
  const inode = line.trim().split(/\s+/)[9]
  return pids.findIndex((pid) => filesOf(pid).includes(`socket:[${inode}]`))
}

function filesOf(pid: number): string[] {
  const folder = `/proc/${pid}/fd`
  return unlessGone(() => readdirSync(folder)).flatMap((fd) => unlessGone(() => [readlinkSync(`${folder}/${fd}`)]))
}

/** A process may close a file, or exit, while its files are listed. */
function unlessGone(list: () => string[]): string[] {
  try {
    return list()
  } catch {
    return []
  }
}
