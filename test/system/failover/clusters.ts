/** The two systems under test, on the machines of network.ts. Both serve Sentinel queries on port 6400. */

import { execFile, execFileSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { redisBinary } from '../../server/redis/real-redis.ts'
import { type Cli, PROGRAM } from '../../support/cli.ts'
import { ProcessCluster } from '../../support/clusters/process-cluster.ts'
import { until } from '../live/cluster.ts'
import { HOSTS, on } from './network.ts'
import { ROOT } from './recipes.ts'

export const PASSWORD = 'known-to-this-test-only'

interface Restart {
  readonly host: string
  /** The exit codes of the machine's processes. */
  readonly codes: readonly (number | null)[]
  /** The time from the new start until all machines were ready. */
  readonly readyMs: number
}

/** What distinguishes a shard from a cluster that has all keys. */
export interface Shard {
  readonly name: string
  readonly hosts: readonly string[]
  /** The ports of its HAProxy. */
  readonly redisPort: number
  readonly httpPort: number
  /** A hash tag whose slot it has. */
  readonly tag: string
  /** The additional flags of its replicas. */
  readonly flags: readonly string[]
}

export abstract class Cluster extends ProcessCluster {
  /** Every process that was started, with its machine. */
  readonly processes: { readonly host: string; readonly cli: Cli }[] = []
  readonly restarts: Restart[] = []
  /** The file of the CA certificate; empty if the servers have no TLS. */
  readonly ca: string
  readonly shard: Shard | undefined
  readonly hosts: readonly string[]

  constructor(folder: string, ca = '', shard?: Shard) {
    super(folder)
    this.shard = shard
    this.hosts = shard?.hosts ?? HOSTS
    this.ca = ca
  }

  abstract start(host: string): void
  /** Resolves when all three machines are working members. */
  abstract ready(): Promise<void>
  abstract rollingRestart(): Promise<void>
  /** Resolves with the number of connections that write at another machine than the first. */
  abstract writersElsewhere(): Promise<number>

  /** Resolves with the lines of the reply; with none if the server is down. */
  async ask(host: string, port: number, command: string): Promise<string[]> {
    const tls = this.ca === '' ? [] : ['--tls', '--cacert', this.ca]
    const args = ['-h', host, '-p', `${port}`, '-a', PASSWORD, ...tls, ...command.split(' ')]
    const { stdout } = await promisify(execFile)('redis-cli', args).catch(() => ({ stdout: '' }))
    return stdout.split(/\r?\n/).filter((line) => line !== '')
  }

  /** Reads a list at the master. */
  async list(key: string): Promise<number[]> {
    return (await this.ask(...(await this.master()), `lrange ${key} 0 -1`)).map(Number)
  }

  signal(host: string, signal: NodeJS.Signals): void {
    for (const cli of this.#at(host)) cli.process.kill(signal)
  }

  protected async master(sentinel = this.hosts[1] as string): Promise<[string, number]> {
    const [host = '', port] = await this.ask(sentinel, 6400, 'sentinel get-master-addr-by-name mymaster')
    return [host, Number(port)]
  }

  protected spawnOn(host: string, line: readonly string[], env = {}): void {
    this.processes.push({ host, cli: this.spawn(line, { env }, on(host)) })
  }

  protected async restart(host: string): Promise<void> {
    const exits = await Promise.all(this.#at(host).map((cli) => cli.kill('SIGTERM')))
    const startMs = performance.now()
    this.start(host)
    await this.ready()
    this.restarts.push({ host, codes: exits.map(({ code }) => code), readyMs: performance.now() - startMs })
  }

  #at(host: string): Cli[] {
    return this.processes.filter((one) => one.host === host).map(({ cli }) => cli)
  }
}

/** Three replicas with default settings. */
export class EpaxosCluster extends Cluster {
  constructor(folder: string, hasTls: boolean, shard?: Shard) {
    super(folder, hasTls ? join(folder, 'ca.crt') : '', shard)
    if (hasTls) execFileSync(process.execPath, [PROGRAM, 'certs', folder, ...this.hosts])
  }

  start(host: string): void {
    const peers = this.hosts.map((peer) => `${peer}:7100`)
    const flags = `--id ${peers.indexOf(`${host}:7100`)} --peers ${peers} --client ${host}:7000 --redis ${host}:6400`
    const path = this.path(host)
    const line = [process.execPath, PROGRAM, 'replica', ...flags.split(' '), '--data', path]
    if (this.ca === '') line.push('--no-tls')
    else line.push('--tls-ca', this.ca, '--tls-cert', `${path}.crt`, '--tls-key', `${path}.key`)
    this.spawnOn(host, [...line, ...(this.shard?.flags ?? [])], { EPAXOS_SECRET: PASSWORD })
  }

  /**
   * Starts HAProxy with deploy/haproxy.cfg. For TLS, it adds the settings that the comments of that file give. For a
   * shard, it changes only the addresses.
   */
  startProxy(): void {
    const plain = readFileSync(join(ROOT, 'deploy/haproxy.cfg'), 'utf8')
      .replace(/10\.0\.0\.(\d)/g, (_, number) => this.hosts[number - 1] as string)
      .replace('bind 127.0.0.1:6400', `bind 127.0.0.1:${this.#proxyPort}`)
      .replace('bind 127.0.0.1:7000', `bind 127.0.0.1:${this.shard?.httpPort ?? 7000}`)
    const secure = plain.replace(/, add: (.*)\n(.*)/g, '\n$2 $1').replaceAll('/etc/epaxos/ca.crt', this.ca)
    const file = this.path(`haproxy-${this.#proxyPort}.cfg`)
    writeFileSync(file, this.ca === '' ? plain : secure)
    this.processes.push({ host: 'haproxy', cli: this.spawn(['-db', '-f', file], {}, ['haproxy']) })
  }

  /** Resolves when HAProxy sends new connections to the first machine. */
  failedBack(): Promise<void> {
    const activeId = () => this.ask('127.0.0.1', this.#proxyPort, 'sentinel myid')
    return until('HAProxy fails back', async () => /^0+$/.test(`${await activeId()}`))
  }

  /** Resolves with whether a replica is ready; with null if it does not respond. */
  isReady(host: string): Promise<boolean | null> {
    const [{ get }, tls] = this.ca === '' ? [http, {}] : [https, { ca: readFileSync(this.ca) }]
    return new Promise((resolve) => {
      const request = get({ host, port: 7000, path: '/readyz', agent: false, ...tls })
      request.on('response', (response) => resolve(response.resume().statusCode === 200))
      request.on('error', () => resolve(null))
    })
  }

  async ready(): Promise<void> {
    for (const host of this.hosts) await until(`${host} is ready`, async () => (await this.isReady(host)) === true)
  }

  /** Each replica is stopped as soon as the previous one is ready, which is before HAProxy has noticed that. */
  async rollingRestart(): Promise<void> {
    for (const host of this.hosts) await this.restart(host)
  }

  async writersElsewhere(): Promise<number> {
    const clients = await Promise.all(this.hosts.slice(1).map((host) => this.ask(host, 6400, 'client list')))
    const own = clients.flatMap((lines, i) => lines.filter((line) => line.endsWith(`replica=${i + 1}`)))
    return own.filter((line) => /cmd=(.push|eval|exec)/.test(line)).length
  }

  get #proxyPort(): number {
    return this.shard?.redisPort ?? 6400
  }
}

/** A primary on the first machine and two replicas, with a Sentinel beside each. */
export class RedisCluster extends Cluster {
  start(host: string): void {
    const folder = this.path(host)
    const [server, sentinel] = [join(folder, 'redis.conf'), join(folder, 'sentinel.conf')]
    // Redis records its role in these files, so they are written only once.
    if (mkdirSync(folder, { recursive: true }) !== undefined) {
      const common = `dir ${folder}\nbind ${host}\nrequirepass ${PASSWORD}`
      const role = host === HOSTS[0] ? '' : `replicaof ${HOSTS[0]} 6379`
      writeFileSync(server, `${common}\nmasterauth ${PASSWORD}\nappendonly yes\nrepl-diskless-sync-delay 0\n${role}\n`)
      const settings = [
        `monitor mymaster ${HOSTS[0]} 6379 2`,
        `auth-pass mymaster ${PASSWORD}`,
        'down-after-milliseconds mymaster 5000',
        'failover-timeout mymaster 10000',
      ]
      writeFileSync(sentinel, `${common}\nport 6400\n${settings.map((line) => `sentinel ${line}\n`).join('')}`)
    }
    this.spawnOn(host, [redisBinary() as string, server])
    this.spawnOn(host, [redisBinary() as string, sentinel, '--sentinel'])
  }

  ready(): Promise<void> {
    return until('Redis has a primary and two replicas, which all Sentinels know', async () => {
      const [primary, port] = await this.master()
      if (`${await this.ask(primary, port, 'info replication')}`.match(/state=online/g)?.length !== 2) return false
      const known = `status=ok,address=${primary}:${port},slaves=2,sentinels=3`
      for (const host of HOSTS) if (!`${await this.ask(host, 6400, 'info sentinel')}`.includes(known)) return false
      return true
    })
  }

  /** Restarts the replicas, promotes one of them, and then restarts the former primary. */
  async rollingRestart(): Promise<void> {
    const [primary, ...replicas] = HOSTS
    for (const host of replicas) await this.restart(host)
    await until(
      'a failover starts',
      async () => `${await this.ask(HOSTS[1], 6400, 'sentinel failover mymaster')}` === 'OK',
    )
    for (const host of HOSTS) await until('the failover ends', async () => (await this.master(host))[0] !== primary)
    await this.restart(primary)
  }

  async writersElsewhere(): Promise<number> {
    return 0
  }
}
