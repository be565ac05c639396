import { Duplex } from 'node:stream'
import type { StateMachine } from '../../../../src/consensus/execution/machine.ts'
import { type Logger, SILENT } from '../../../../src/consensus/node/base/logger.ts'
import type { Requester, Requests, Respond } from '../../../../src/consensus/node/base/requests.ts'
import { Security } from '../../../../src/consensus/node/base/security.ts'
import { ReplicaService } from '../../../../src/consensus/node/service.ts'
import { Accounts } from '../../../../src/server/auth/accounts.ts'
import { type RedisOptions, RedisPort } from '../../../../src/server/redis/server.ts'
import { ClientWebSockets } from '../../../../src/server/websocket/client-websockets.ts'
import { localKeys } from '../../../../src/store/requests.ts'
import { Users } from '../../../../src/store/users/users.ts'
import { urlOf } from '../../../support/clusters/members.ts'
import { Violation } from '../checks/violation.ts'
import type { Boot, ReplicaRun } from '../cluster/replica-run.ts'
import type { World } from '../cluster/world.ts'
import { stream } from '../options.ts'
import { runtimeOf } from './runtime.ts'
import type { Wire } from './wire.ts'

/** What the servers need of a simulation, and of the run of their replica. */
type ServedWorld = Pick<World, 'fail' | 'counters'> & { readonly options: { readonly seed: number } }
type ServedRun = Pick<ReplicaRun, 'runner' | 'process' | 'machine' | 'onEnd'> & {
  readonly boot: Pick<Boot, 'id' | 'number' | 'address'>
}

/**
 * The shipped servers for clients, in one process of a replica. This class stands in for the HTTP server. There are no
 * users, passwords or TLS, and sockets have no backpressure.
 */
export class Servers {
  /** Called with all that the Redis port writes to an open socket. */
  onRedisWrite: (bytes: Buffer) => void = () => {}
  readonly replica: Requests
  readonly #run: ServedRun
  readonly webSockets: ClientWebSockets
  /** Null unless the state machine is the key-value store. */
  readonly redis: RedisPort | null
  readonly #wires = new Set<Wire>()

  constructor(world: ServedWorld, run: ServedRun, redis: Partial<RedisOptions> = {}) {
    const { id, number, address } = run.boot
    const runtime = runtimeOf(run.process, stream(world.options.seed, `servers ${id} ${number}`))
    const replica = new SimulatedService(run, world)
    const logger: Logger = {
      ...SILENT,
      error: (fields, message) => world.fail(new Violation('Failure', `${message}: ${JSON.stringify(fields)}`)),
    }
    this.replica = replica
    this.#run = run
    this.webSockets = new ClientWebSockets(replica, new Accounts(replica, null, logger), logger, runtime)
    replica.events.turn.add(() => this.webSockets.flush())
    replica.events.outage.add(() => this.webSockets.close())
    const options = { ...redis, host: '127.0.0.1', port: 6379, advertise: address, secret: null, logger }
    this.redis = localKeys(replica) === null ? null : new RedisPort(replica, options, runtime)
    this.redis?.start()
    run.onEnd(() => {
      for (const wire of this.#wires) wire.break()
    })
  }

  /** Accepts a connection of a Redis client. */
  acceptRedis(wire: Wire): void {
    const socket: Duplex = new Duplex({
      allowHalfOpen: true,
      read: () => {},
      write: (bytes: Buffer, _, done) => {
        this.onRedisWrite(bytes)
        end.send(bytes)
        done()
      },
      final: (done) => {
        end.close()
        done()
      },
      destroy: (error, done) => {
        end.close()
        done(error)
      },
    })
    const end = wire.server({
      data: (bytes) => socket.push(Buffer.from(bytes)),
      end: () => socket.push(null),
      reset: () => socket.destroy(),
    })
    const addresses = { localAddress: '127.0.0.1', remoteAddress: '127.0.0.1', remotePort: this.#wires.size }
    this.#accept(wire, () => this.redis?.accept(Object.assign(socket, addresses)))
  }

  /** Accepts a WebSocket of the client library. */
  acceptLibrary(wire: Wire): void {
    this.#accept(wire, () => serveLibrary(this.webSockets, wire))
  }

  #accept(wire: Wire, accept: () => void): void {
    this.#wires.add(wire)
    this.#run.process.run(accept)
  }
}

/** Serves a WebSocket of the client library. Each piece of data is one message. */
export function serveLibrary(webSockets: ClientWebSockets, wire: Wire): void {
  let isOpen = true
  const close = () => {
    isOpen = false
    end.close()
  }
  const closed = () => {
    if (isOpen) events.closed('')
    close()
  }
  const end = wire.server({ data: (bytes) => isOpen && events.message(bytes, true), end: closed, reset: closed })
  const events = webSockets.opened({
    remoteAddress: '127.0.0.1',
    bufferedBytes: 0,
    send: (message) => end.send(message as Uint8Array),
    markAuthenticated: () => {},
    end: close,
    close,
  })
}

/** Hides the users of a store from the servers: passwords are hashed on other threads, which no seed controls. */
export function withoutUsers(machine: StateMachine): StateMachine {
  const users = new Users()
  return new Proxy(machine, {
    get(target, name) {
      const value = name === 'users' ? users : Reflect.get(target, name)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
}

/** The shipped service. Microtasks call it too, outside of any event of the process, which may have just ended. */
class SimulatedService extends ReplicaService {
  readonly #process: ServedRun['process']
  readonly #counters: ServedWorld['counters']

  constructor({ runner, process, machine, boot }: ServedRun, { counters }: ServedWorld) {
    super(runner, {
      machine: withoutUsers(machine),
      clientUrl: urlOf(boot.address),
      cluster: runner.node.identity.cluster,
      durability: 'fsync',
      engine: 'wasm',
      server: 'node',
      journal: 'file',
      namedJournal: null,
      security: new Security(null, SILENT),
      logger: SILENT,
    })
    this.#process = process
    this.#counters = counters
  }

  override submit(group: Uint8Array, respond: Respond, requester?: Requester): void {
    const step = requester?.stream
    if (typeof step === 'object' && step.number > step.after + 1)
      this.#counters.add('groups behind another of their connection')
    this.#process.run(() => super.submit(group, respond, requester))
  }

  override read(...request: Parameters<Requests['read']>): void {
    this.#process.run(() => super.read(...request))
  }

  override broadcast(notice: Uint8Array): boolean {
    let isSent = false
    this.#process.run(() => {
      isSent = super.broadcast(notice)
    })
    return isSent
  }
}
