/** Machines with the addresses that the docs use. The caller must have its own network and mount namespaces. */
import { execFileSync, spawn } from 'node:child_process'

export const HOSTS = ['10.0.0.1', '10.0.0.2', '10.0.0.3'] as const

/** The machines of the second shard, in the trials that have one. */
export const SECOND_HOSTS = ['10.0.1.1', '10.0.1.2', '10.0.1.3'] as const

/** The machine of this process, the clients and HAProxy. */
export const APPLICATION_HOST = '10.0.0.100'

/** Returns the prefix of a command line that runs on a machine. */
export function on(host: string): string[] {
  return host === APPLICATION_HOST ? [] : ['ip', 'netns', 'exec', host]
}

function run(host: string, ...lines: string[]): void {
  for (const line of lines) execFileSync('env', [...on(host), ...line.split(' ')])
}

export function createNetwork(hosts: readonly string[]): void {
  const configure = (host: string) =>
    run(host, 'ip link set lo up', `ip address add ${host}/16 dev lan`, 'ip link set lan up')
  // The names of network namespaces are files under /run.
  run(APPLICATION_HOST, 'mount -t tmpfs none /run', 'ip link add lan type bridge')
  configure(APPLICATION_HOST)
  for (const [i, host] of hosts.entries()) {
    run(APPLICATION_HOST, `ip netns add ${host}`)
    run(APPLICATION_HOST, `ip link add port${i} up master lan type veth peer name lan netns ${host}`)
    configure(host)
  }
}

/**
 * Moves the machines after the first to the given round trips from the application, in ascending order. They lie on one
 * path, so the round trip between two of them is the difference. The delay is from VDE, as not every kernel has netem.
 */
export function addDistances(roundTripsMs: readonly number[]): void {
  for (const [i, roundTripMs] of roundTripsMs.entries()) {
    const [site, near, far, hub] = [`site${i + 1}`, `near${i}`, `far${i}`, `/run/hub${i}`]
    run(
      APPLICATION_HOST,
      `ip link add ${site} up type bridge`,
      `ip tuntap add ${near} mode tap`,
      `ip tuntap add ${far} mode tap`,
      `ip link set ${near} up master ${i === 0 ? 'lan' : `site${i}`}`,
      `ip link set ${far} up master ${site}`,
      `ip link set port${i + 1} master ${site}`,
    )
    execFileSync('vde_switch', ['--daemon', '--hub', '--tap', far, '--sock', hub], { stdio: 'ignore' })
    const delayMs = (roundTripMs - (roundTripsMs[i - 1] ?? 0)) / 2
    // The filter exits when its standard input ends.
    spawn('wirefilter', ['-v', `${hub}:tap://${near}`, '-d', `${delayMs}`], { stdio: ['pipe', 'ignore', 'inherit'] })
  }
}

/** Drops all packets between a machine and the others, and returns a function that ends the partition. */
export function partition(host: string, others: readonly string[]): () => void {
  // Packets are dropped on arrival, so that the sender's kernel learns nothing.
  const chain = 'add table ip faults; add chain ip faults input { type filter hook input priority 0; }'
  const drop = (at: string, from: readonly string[]) =>
    run(at, `nft ${chain}; add rule ip faults input ip saddr { ${from} } drop`)
  drop(host, others)
  for (const other of others) drop(other, [host])
  return () => {
    for (const at of [...others, host]) run(at, 'nft delete table ip faults')
  }
}
