/**
 * Runs in its own namespaces (see nat.campaign.test.ts). The kernel translates the public address 203.0.113.N, which no
 * process can bind, to the private address 10.0.0.N. Prints the addresses of the final members. With a directory of
 * certificates for the public addresses as its argument, it uses TLS.
 */
import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Cli, runCli, withFolder } from '../../../support/cli.ts'
import { NAT_CHAIN } from '../../../support/requirements.ts'
import { until } from '../../../support/until.ts'
import { allReadyAt } from '../cluster.ts'

const SECRET = 'known to replicas only'
const [, , certs] = process.argv
const env = { EPAXOS_SECRET: SECRET, ...(certs && { EPAXOS_TLS_CA: join(certs, 'ca.crt') }) }
const IDS = [0, 1, 2]

const publicOf = (id: number) => `203.0.113.${id + 1}:7101`
const privateOf = (id: number) => `10.0.0.${id + 1}:7101`
const urlOf = (id: number) => `${certs ? 'https' : 'http'}://203.0.113.${id + 1}:7001`

function portFlags(id: number): string[] {
  const files = `${certs}/203.0.113.${id + 1}`
  const tls = certs ? ['--tls-cert', `${files}.crt`, '--tls-key', `${files}.key`] : ['--no-tls']
  return ['--client', `10.0.0.${id + 1}:7001`, '--advertise', urlOf(id), ...tls]
}

function ip(line: string): void {
  execFileSync('ip', line.split(' '))
}

ip('link set lo up')
ip('address add 10.0.0.1/24 dev lo')
ip('route add 203.0.113.0/24 dev lo src 10.0.0.1')
const rules = [1, 2, 3, 4].map((n) => `add rule ip nat output ip daddr 203.0.113.${n} dnat to 10.0.0.${n}`)
execFileSync('nft', [[NAT_CHAIN, ...rules].join('; ')])

async function epaxos(id: number, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli([...args, '--url', urlOf(id)], { env })
  assert.is(code, 0, stderr)
  return stdout
}

function logs(replica: Cli, pattern: RegExp): Promise<void> {
  return until(() => pattern.test(replica.stderr), `a log line that matches ${pattern}`)
}

await withFolder(async (folder) => {
  const start = (id: number, ...flags: string[]) =>
    new Cli(['replica', ...flags, ...portFlags(id), '--data', join(folder, `${id}`)], { env })
  const member = (id: number, peers: string[], ...flags: string[]) =>
    start(id, '--id', `${id}`, '--peers', peers.join(), ...flags)

  // The certificates do not name the private addresses, so this part runs only without TLS.
  if (!certs) {
    const withOwnLists = IDS.map((id) =>
      member(
        id,
        IDS.map((other) => (other === id ? privateOf(id) : publicOf(other))),
      ),
    )
    for (const replica of withOwnLists) await logs(replica, /could not be removed or replaced: .* --listen/)
    await allReadyAt(IDS.map(urlOf))
    assert.match(await epaxos(0, 'status'), /could not be removed or replaced/)
    await Promise.all(withOwnLists.map((replica) => replica.kill('SIGTERM')))
    // The next replicas get new data directories, so that the bootstrap runs behind NAT too.
    for (const id of IDS) rmSync(join(folder, `${id}`), { recursive: true })
  }

  const replicas = IDS.map((id) => member(id, IDS.map(publicOf), '--listen', privateOf(id)))
  await allReadyAt(IDS.map(urlOf))
  await epaxos(2, 'put', 'key', 'value')
  await replicas[2]?.kill()
  await epaxos(0, 'members', 'remove', '2')
  await logs(start(3, '--join', publicOf(3), '--listen', privateOf(3)), /waiting to be added/)
  await epaxos(0, 'members', 'add', publicOf(3))
  await allReadyAt([0, 1, 3].map(urlOf))
  assert.is((await epaxos(3, 'get', 'key')).trim(), 'value')
  for (const { stderr } of replicas) assert.not.match(stderr, /could not be removed/)
  console.log((await epaxos(3, 'members')).match(/203\.0\.113\.\d+:7101/g)?.join(' '))
})
