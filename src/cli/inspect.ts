import { stat } from 'node:fs/promises'
import { decodeRecords } from '../consensus/codec/core.ts'
import { isReadable, READABLE } from '../consensus/codec/limits.ts'
import { EpaxosError, ErrorCode } from '../consensus/errors.ts'
import { epochStartOf } from '../consensus/node/checkpoints/epoch-start.ts'
import { clusterVersionOf } from '../consensus/protocol/cluster-version.ts'
import { initialMembership, type Membership } from '../consensus/protocol/membership.ts'
import { type JournalRecord, RecordType } from '../consensus/protocol/records.ts'
import { BackupFile } from '../consensus/storage/backup-file.ts'
import { InspectedDirectory } from '../consensus/storage/inspected.ts'
import { backupText } from './backup.ts'
import type { inspect } from './commands.ts'
import { Exit, listed, printed, reportFailure } from './output.ts'
import type { Given } from './settings.ts'

export async function runInspect({ settings, positionals }: Given<typeof inspect.flags>): Promise<number> {
  const path = positionals[0] as string
  const isFile = (await stat(path).catch(() => null))?.isFile()
  let directory: InspectedDirectory | null = null
  try {
    if (isFile) return await inspectBackup(path, settings.json)
    directory = await InspectedDirectory.open(path)
    const contents = contentsOf(directory)
    printed(settings, contents, contentsText)
    return contents.damages.length === 0 ? Exit.done : Exit.failed
  } catch (error) {
    const code = reportFailure(error)
    // Damage of a directory is part of its contents.
    return isFile && (error as EpaxosError).code === ErrorCode.corrupt ? Exit.failed : code
  } finally {
    directory?.close()
  }
}

async function inspectBackup(path: string, json: boolean): Promise<number> {
  const backup = await BackupFile.open(path)
  const { about, digest, bytes, reader } = backup
  const { header, sections } = reader
  const contents = { path, bytes, digest, ...about, header, sections }
  printed({ json }, contents, () => backupText(path, backup))
  await backup.close()
  return Exit.done
}

function contentsText({ path, ...contents }: Contents): string {
  const { inUse, identity, members, starts, peers, journal, checkpoints, damages } = contents
  const { replicas, formatVersion, incarnation, origin } = identity
  const { first, last, bytes } = journal
  const records = Object.entries(journal.records).filter(([, count]) => count > 0)
  return listed([
    ['directory', path],
    ['in use', inUse ? 'yes: a replica that is running uses it' : 'no'],
    ['replica', ownerText(contents)],
    ['epoch', String(members?.epoch ?? 0)],
    ['members', ...membersText(members, replicas)],
    ['format', String(formatVersion)],
    ['incarnation', incarnation],
    ['origin', origin === undefined ? 'none: it began empty' : `the backup ${origin}`],
    ['starts', String(starts)],
    ['peers', ...peers.map((peer) => `${peer.id}: ${peer.incarnation}, start ${peer.start}${peer.met ? ', met' : ''}`)],
    ['journal', last === 0 ? 'no values' : `values ${first} to ${last}, ${bytes} bytes`],
    ['records', records.map(([name, count]) => `${name} ${count}`).join(', ')],
    ['checkpoints', ...checkpoints.map(checkpointText)],
    ['damage', ...damages],
  ])
}

/** The identity stays as the directory was made: from epoch 1 on only the checkpoints say which member it is. */
function ownerText({ identity, members, checkpoints }: Omit<Contents, 'path'>): string {
  const { cluster, id, replicas } = identity
  const newest = checkpoints.at(-1)
  if (members !== null && newest !== undefined) return `${newest.header.id} of cluster ${cluster}`
  return `${id < 0 ? 'a joiner' : `${id} of ${replicas}`} of cluster ${cluster}`
}

/** Before the first change of the members only the command lines have their addresses. */
function membersText(members: Contents['members'], founders: number): string[] {
  if (members !== null) return members.members.map(({ id, address }) => `${id}: ${address}`)
  return founders === 0 ? [] : [founders === 1 ? 'the founder' : `the ${founders} founders`]
}

function checkpointText({ number, header, sections }: CheckpointContents): string {
  const parts = sections.map(({ name, bytes }) => `${name} ${bytes}`).join(', ')
  return `${number}: as of value ${header.journal}, executed ${header.executed.join(' ')}; bytes: ${parts}`
}

const DAMAGES: readonly ErrorCode[] = [ErrorCode.corrupt, ErrorCode.malformed, ErrorCode.tooLarge]

/** Damages beyond so many are only counted. */
const MAX_TOLD = 20

const RECORD_NAMES = Object.entries(RecordType).map(([name, type]) => [type, name] as const)

type Contents = ReturnType<typeof readOnce>
type CheckpointContents = ReturnType<Reading['checkpoint']>[number]

/** Reads all of the directory. Throws an `EpaxosError` if it cannot be read; damage is part of the result. */
export function contentsOf(directory: InspectedDirectory): Contents {
  const contents = readOnce(directory)
  if (!directory.inUse || contents.damages.length === 0) return contents
  // A replica that is running removes old checkpoints and values, also those that are being read. Damage stays.
  const again = readOnce(directory)
  return { ...again, damages: again.damages.filter((damage) => contents.damages.includes(damage)) }
}

function readOnce(directory: InspectedDirectory) {
  const reading = new Reading(directory)
  const { path, inUse, identity } = directory
  if (!isReadable(identity.formatVersion)) {
    const why = `${path} has format ${identity.formatVersion}, and this program reads ${READABLE}`
    throw new EpaxosError(ErrorCode.foreignDirectory, why)
  }
  const checkpoints = directory.checkpoints.flatMap((number) => reading.checkpoint(number))
  const journal = reading.journal()
  reading.checkLink(checkpoints, journal)
  const { members, starts, peers, damages } = reading
  return { path, inUse, identity, members, starts, peers, journal, checkpoints, damages }
}

class Reading {
  starts = 0
  readonly damages: string[] = []
  readonly #directory: InspectedDirectory
  readonly #founders: Membership
  /** Of the epoch of the newest checkpoint; null in epoch 0. */
  members: Membership | null = null
  /** Values of the journal up to here are of earlier epochs. */
  #earlier = 0
  /** With the number of the latest start that is recorded here. */
  readonly #peers = new Map<number, { readonly id: number; readonly incarnation: string; readonly start: number }>()
  /** They have recorded all members, the same as this replica. */
  readonly #met = new Set<number>()

  constructor(directory: InspectedDirectory) {
    this.#directory = directory
    const { replicas, level = clusterVersionOf(directory.identity) } = directory.identity
    // A joiner that was never a member has nothing of any.
    const addresses = Array.from({ length: Math.max(1, replicas) }, (_, id) => `replica-${id}:1`)
    this.#founders = initialMembership(addresses, { clusterVersion: level })
  }

  get peers() {
    const peers = [...this.#peers.values()].sort((a, b) => a.id - b.id)
    return peers.map((peer) => ({ ...peer, met: this.#met.has(peer.id) }))
  }

  /** Nothing if it is damaged. */
  checkpoint(number: number) {
    return this.#try([], () => {
      const reader = this.#directory.checkpoint(number)
      const { header } = reader
      const start = epochStartOf(reader)
      if (start !== null) {
        // Earlier formats did not name theirs: all of such a directory has the same.
        const { clusterVersion: level } = start.members.clusterVersion.format > 0 ? start.members : this.#founders
        this.members = { ...start.members, clusterVersion: level }
        this.#earlier = header.journal
      }
      const sections = reader.sections.map(({ name, bytes }) => ({ name, bytes }))
      // Each chunk is checked when it is read.
      for (const { name } of sections) for (const _ of reader.chunks(name));
      this.#decode(Buffer.concat([...reader.chunks('members')]))
      return [{ number, header, sections }]
    })
  }

  /** The numbers of the first and the last value, 0 if there is none; and how many records there are of each type. */
  journal() {
    let [first, last, bytes] = [0, 0, 0]
    const counts = new Map<number, number>()
    this.#try(undefined, () => {
      for (const { number, value } of this.#directory.journal()) {
        if (first === 0) first = number
        else if (number !== last + 1) this.#damage(`the values ${last + 1} to ${number - 1} of the journal are missing`)
        last = number
        bytes += value.length
        if (number <= this.#earlier) continue
        this.#try(undefined, () => this.#decode(value, counts), `value ${number} of the journal: `)
      }
    })
    const records = RECORD_NAMES.map(([type, name]) => [name, counts.get(type) ?? 0] as const)
    return { first, last, bytes, records: Object.fromEntries(records) }
  }

  /** A restart needs a whole checkpoint and all of the journal after it. */
  checkLink(checkpoints: readonly CheckpointContents[], { first, last }: Contents['journal']): void {
    const newest = checkpoints.at(-1)
    const before = newest?.header.journal ?? 0
    const beganEmpty = newest !== undefined || this.#directory.identity.origin === undefined
    if (first <= before + 1 && last >= before && beganEmpty) return
    const start = newest === undefined ? 'there is no checkpoint' : `the last checkpoint is as of value ${before}`
    this.#damage(`the journal has the values ${first} to ${last}, and ${start}`)
  }

  #decode(value: Uint8Array, counts = new Map<number, number>()): void {
    const handle = (record: JournalRecord) => {
      counts.set(record.type, (counts.get(record.type) ?? 0) + 1)
      this.#note(record)
    }
    decodeRecords(value, this.members ?? this.#founders, handle)
  }

  #note(record: JournalRecord): void {
    if (record.type === RecordType.start) this.starts = Math.max(this.starts, record.number)
    else if (record.type === RecordType.met) this.#met.add(record.id)
    else if (record.type === RecordType.peer) {
      const incarnation = Buffer.from(record.incarnation).toString('hex')
      this.#peers.set(record.id, { id: record.id, incarnation, start: record.start.number })
    }
  }

  /** The result of the reading, or what stands for it if something is damaged. */
  #try<T>(otherwise: NoInfer<T>, read: () => T, where = ''): T {
    try {
      return read()
    } catch (error) {
      if (!(error instanceof EpaxosError) || !DAMAGES.includes(error.code)) throw error
      this.#damage(where + error.message)
      return otherwise
    }
  }

  #damage(what: string): void {
    if (this.damages.length < MAX_TOLD) this.damages.push(what)
    else if (this.damages.length === MAX_TOLD) this.damages.push('and more')
  }
}
