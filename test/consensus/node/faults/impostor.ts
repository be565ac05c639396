import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Claim } from '../../../../src/consensus/transport/transport.ts'
import type { Replica } from '../../../../src/embedded/replica.ts'
import { claimOf } from '../../transport/observer.ts'

/** The claim that a later start of a directory would send to a bootstrapped member, for a test that impersonates it. */
export async function laterStartOf(directory: string, id: number, member: Replica): Promise<Claim> {
  const identity = JSON.parse(await readFile(join(directory, 'identity.json'), 'utf8'))
  return claimOf(id, identity.replicas, {
    incarnation: Buffer.from(identity.incarnation, 'hex'),
    start: { number: 2 ** 32, nonce: new Uint8Array(16) },
    journal: 2 ** 40,
    clusterId: member.clusterId,
    bootstrapped: true,
  })
}
