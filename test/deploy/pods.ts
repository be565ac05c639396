import { chmodSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Cli, PROGRAM } from '../support/cli.ts'
import { freePorts } from '../support/ports.ts'
import { container, image } from './files.ts'

export const SECRET = 'a secret of the test'

/** What Kubernetes sets in each container for the services of its namespace. */
const OF_SERVICES = {
  EPAXOS_SERVICE_HOST: 'None',
  EPAXOS_CLIENTS_SERVICE_HOST: '10.96.0.7',
  EPAXOS_CLIENTS_SERVICE_PORT: '7000',
  EPAXOS_CLIENTS_PORT: 'tcp://10.96.0.7:7000',
  EPAXOS_CLIENTS_PORT_7000_TCP_ADDR: '10.96.0.7',
}

/** Pods of the manifest as processes: they run its command line, with the variables that they would have. */
export class Pods {
  readonly #folder: string
  readonly #clients: readonly number[]

  private constructor(folder: string, clients: readonly number[]) {
    this.#folder = folder
    this.#clients = clients
  }

  /** For up to `count` pods; they use the directory. */
  static async in(folder: string, count: number): Promise<Pods> {
    const ports = await freePorts(2 * count)
    const clients = ports.slice(0, count)
    // Replaces DNS and the network: the binary gets loopback addresses for the names of pods.
    const known = { 7000: clients, 7100: ports.slice(count) }
    writeFileSync(
      join(folder, 'epaxos'),
      `#!${process.execPath}
const known = ${JSON.stringify(known)}
const name = /epaxos-(\\d)\\.epaxos\\.test\\.svc\\.cluster\\.local:(\\d+)/g
process.argv = process.argv.map((arg) => arg.replace(name, (_, i, port) => '127.0.0.1:' + known[port][i]))
import(${JSON.stringify(PROGRAM)})
`,
    )
    chmodSync(join(folder, 'epaxos'), 0o755)
    writeFileSync(join(folder, 'secret'), SECRET)
    return new Pods(folder, clients)
  }

  url(id: number): string {
    return `http://127.0.0.1:${this.#clients[id]}`
  }

  /** Starts the pod. */
  start(id: number): Cli {
    mkdirSync(join(this.#folder, `volume-${id}`), { recursive: true })
    return this.exec(id, container().command)
  }

  /** Runs another program with the variables of the pod. */
  exec(id: number, [program = '', ...args]: readonly string[]): Cli {
    const client = `127.0.0.1:${this.#clients[id]}`
    const { EPAXOS_DATA = '', ...others } = { ...image().env, ...OF_SERVICES, ...container().env }
    const env = {
      ...others,
      PATH: `${this.#folder}:${process.env.PATH}`,
      HOSTNAME: `epaxos-${id}`,
      EPAXOS_DATA: EPAXOS_DATA.replace(/^\/data/, join(this.#folder, `volume-${id}`)),
      EPAXOS_SECRET_FILE: join(this.#folder, 'secret'),
      EPAXOS_CLIENT: client,
      EPAXOS_URL: `http://${client}`,
    }
    return new Cli(args, { env }, [program])
  }
}
