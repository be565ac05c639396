import { SessionRegistry } from '../../../../src/consensus/execution/sessions.ts'
import { captureExecution } from '../../../../src/consensus/execution/snapshot.ts'
import { EPOCH_SECTION, encodeEpochStart } from '../../../../src/consensus/node/checkpoints/epoch-start.ts'
import { encodeRecords } from '../../../../src/core/codec/core.ts'
import { encodeCoreSnapshot } from '../../../../src/core/codec/core-snapshot.ts'
import { membership } from '../../../../src/core/protocol/membership.ts'
import { type MemberRecord, RecordType } from '../../../../src/core/protocol/records.ts'
import { emptySnapshot, emptySnapshotHead } from '../../../../src/core/protocol/snapshot.ts'
import { MemoryCheckpoints } from '../../../../src/testing/memory/memory-checkpoints.ts'
import { MemoryDisk } from '../../../../src/testing/memory/memory-disk.ts'
import { Violation } from '../checks/violation.ts'
import { Directory } from '../cluster/directory.ts'
import { type Boot, bytesOf, CLUSTER, ReplicaRun } from '../cluster/replica-run.ts'
import type { World } from '../cluster/world.ts'
import { stream } from '../options.ts'

/** Returns the directory of a member of another cluster, which has completed its bootstrap. */
export function foreignDirectory(world: World, row: number, number: number): Directory {
  const { initialMembers, options } = world
  const random = stream(options.seed, `foreign ${row} ${number}`)
  const records: MemberRecord[] = [{ type: RecordType.start, number: 1, nonce: bytesOf(random) }]
  for (let peer = 0; peer < options.replicas; peer++) {
    if (peer === row) continue
    const start = { number: 1, nonce: bytesOf(random) }
    records.push({ type: RecordType.peer, id: peer, incarnation: bytesOf(random), start, heard: 1 })
    records.push({ type: RecordType.met, id: peer })
  }
  return new Directory(
    { incarnation: bytesOf(random), initialMember: { id: row, members: initialMembers } },
    (directory) => {
      const disk = new MemoryDisk({ schedule: scheduleOf(world, directory) })
      disk.open().append(encodeRecords(records, initialMembers.clusterVersion))
      disk.sync()
      disk.crash()
      return { disk, checkpoints: new MemoryCheckpoints({ schedule: scheduleOf(world, directory) }) }
    },
  )
}

function scheduleOf({ time }: World, directory: () => Directory): (written: () => void) => void {
  return (written) => time.after(1, () => directory().run?.process.run(written))
}

/** The epoch of a foreign replica, which is later than any epoch of the simulated cluster. */
const FOREIGN_EPOCH = 1000

/** Foreign replicas have ids that no member has. */
const FOREIGN_ID = 5000

const MAX_KNOWN = 6

/**
 * Returns a foreign directory in a much later epoch, whose members have the addresses of the simulated cluster. Its
 * replica listens at `address`, and dials them all.
 */
export async function laterForeignDirectory(world: World, number: number, address: string): Promise<Directory> {
  const random = stream(world.options.seed, `foreign ${number}`)
  const incarnation = bytesOf(random)
  const id = FOREIGN_ID + number
  const addresses = [...new Set(world.replicas.map((replica) => replica.address))].slice(-MAX_KNOWN)
  const others = addresses.map((at, i) => ({ id: i, address: at, incarnation: bytesOf(random) }))
  const members = [...others, { id, address, incarnation }]
  const { clusterVersion } = world.initialMembers
  const present = membership(FOREIGN_EPOCH, members, { clusterVersion })
  const nothing = emptySnapshotHead(FOREIGN_EPOCH, members.length)
  const { executed, beyond } = nothing
  const checkpoints = new MemoryCheckpoints()
  const store = checkpoints.open()
  const header = { formatVersion: clusterVersion.format, cluster: CLUSTER, id, epoch: FOREIGN_EPOCH, journal: 0 }
  const writer = store.begin({ ...header, executed, beyond })
  const previous = membership(FOREIGN_EPOCH - 1, members, { clusterVersion })
  await writer.append(EPOCH_SECTION, encodeEpochStart({ clusterId: 'f0'.repeat(16), members: present, previous }))
  await writer.append(
    'members',
    encodeRecords([{ type: RecordType.start, number: 1, nonce: bytesOf(random) }], clusterVersion),
  )
  for (const chunk of encodeCoreSnapshot(emptySnapshot(nothing), clusterVersion)) await writer.append('core', chunk)
  for (const { name, chunks } of captureExecution(world.workload.machine(), new SessionRegistry().capture()).sections) {
    for (const chunk of chunks) await writer.append(name, chunk)
  }
  await writer.finish()
  await store.close()
  return new Directory({ incarnation, initialMember: null }, (directory) => ({
    disk: new MemoryDisk({ schedule: scheduleOf(world, directory) }),
    checkpoints: checkpoints.copy({ schedule: scheduleOf(world, directory) }),
  }))
}

/** Starts a replica that no member may trust. */
export function startForeignReplica(
  world: World,
  boot: Pick<Boot, 'id' | 'number' | 'directory' | 'address'>,
): ReplicaRun {
  const run = new ReplicaRun(
    world,
    {
      ...boot,
      ...boot.directory.open(),
      kind: 'foreign',
      corruption: null,
      line: null,
      binary: world.binaries.earlier,
    },
    {
      said: () => {},
      reached: () => {},
      warned: () => {},
      stopped: (error) => world.fail(new Violation('Foreign', `a foreign replica stops: ${error.message}`)),
    },
  )
  run.start()
  return run
}
