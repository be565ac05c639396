/** Three machines with the addresses that the docs use. The caller must have its own network and mount namespaces. */
import { execFileSync } from 'node:child_process'

export const HOSTS = ['10.0.0.1', '10.0.0.2', '10.0.0.3'] as const

/** The machine of this process, the clients and HAProxy. */
export const APPLICATION_HOST = '10.0.0.100'

/** Returns the prefix of a command line that runs on a machine. */
export function on(host: string): string[] {
  return host === APPLICATION_HOST ? [] : ['ip', 'netns', 'exec', host]
}

function run(host: string, ...lines: string[]): void {
  for (const line of lines) execFileSync('env', [...on(host), ...line.split(' ')])
}

export function createNetwork(): void {
  const configure = (host: string) =>
    run(host, 'ip link set lo up', `ip address add ${host}/24 dev lan`, 'ip link set lan up')
  // The names of network namespaces are files under /run.
  run(APPLICATION_HOST, 'mount -t tmpfs none /run', 'ip link add lan type bridge')
  configure(APPLICATION_HOST)
  for (const [i, host] of HOSTS.entries()) {
    run(APPLICATION_HOST, `ip netns add ${host}`)
    run(APPLICATION_HOST, `ip link add port${i} up master lan type veth peer name lan netns ${host}`)
    configure(host)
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
