import { onAbort } from '../consensus/base/abort.ts'
import { assertNames } from '../consensus/execution/arguments.ts'
import { CommandError, EpaxosError, ErrorCode } from '../core/base/errors.ts'
import { type EmbeddedReplica, IN_PROCESS, type InProcessEnd, type InProcessPort } from '../store/base/in-process.ts'
import { Client } from './client.ts'
import { type ConnectOptions, openParts } from './connect.ts'
import { MAX_TIMER_MS, type Platform, systemPlatform } from './connection/platform.ts'
import type { Socket } from './connection/socket.ts'

const OPTIONS = ['session', 'firstRequest', 'requestTimeoutMs', 'clusterId'] as const

/** The options of `connect(replica)`: those that concern neither the network nor credentials. */
export type InProcessOptions = Pick<ConnectOptions, (typeof OPTIONS)[number]>

/** Stands for the replica in error messages. It is never resolved. */
const URL_IN_PROCESS = 'ws://in-process'

/** There is no other replica to fail over to, and a silent replica means that this process is busy. */
const ONE_REPLICA: ConnectOptions = { learn: false, silenceMs: Number.POSITIVE_INFINITY, openTimeoutMs: MAX_TIMER_MS }

/** Connects to a replica in this process once it is ready. The client closes with the replica. */
export async function connectInProcess<Machine>(
  replica: EmbeddedReplica<Machine>,
  options: InProcessOptions,
): Promise<Client<Machine>> {
  if (typeof replica[IN_PROCESS] !== 'function') {
    const expected = "URLs or a Replica of 'epaxos' (not of 'epaxos/consensus')"
    throw new EpaxosError(ErrorCode.configuration, `invalid target: must be ${expected}, got another object`)
  }
  assertNames('a client of an embedded replica', options, OPTIONS, ErrorCode.configuration)
  const port = replica[IN_PROCESS]()
  const closed = () => new CommandError(ErrorCode.closed, 'refused', 'the replica is closed')
  await replica.ready()
  const parts = await openParts(platformOf(port), URL_IN_PROCESS, { ...options, ...ONE_REPLICA }).catch((error) => {
    throw port.closing.aborted ? closed() : error
  })
  const end = () => {
    parts.pipeline.abandon(closed())
    void client.close()
  }
  const client = Client.of<Machine>(parts, onAbort([port.closing], end))
  if (!port.closing.aborted) return client
  end()
  throw closed()
}

function platformOf(port: InProcessPort): Platform {
  const { runtime } = port
  return {
    now: () => runtime.now(),
    wall: () => runtime.wall(),
    random: () => runtime.random(),
    soon: (action) => runtime.soon(action),
    after: (ms, action) => runtime.after(ms, action),
    every: (ms, action) => runtime.every(ms, action),
    randomBytes: systemPlatform.randomBytes,
    openSocket: async () => socketTo(port),
  }
}

/** Opens a connection to a replica in this process. */
export function socketTo(port: InProcessPort): Socket {
  let server: InProcessEnd | undefined
  const socket: Socket = {
    binaryType: '',
    bufferedAmount: 0,
    send: (frame) => server?.message(frame),
    close: () => server?.closed(),
    onmessage: null,
    onopen: null,
    onclose: null,
    onerror: null,
  }
  // The replica speaks first, so the connection opens after the caller has set its handlers.
  port.runtime.soon(() => {
    if (port.closing.aborted) return socket.onclose?.()
    server = port.open({ message: (data) => socket.onmessage?.({ data }), closed: () => socket.onclose?.() })
  })
  return socket
}
