/** The situations in which each call into the file system is made to fail. Each ends with a write and a close. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import type { Scenario, Trial } from './trial.ts'

/** The subject takes a checkpoint within this many writes. */
export const CHECKPOINT_WRITES = 9

export async function startAndWrite(trial: Trial, writes: number): Promise<void> {
  await trial.start()
  await trial.ready()
  await trial.write(writes)
  await trial.pass(100)
}

/** Starts an epoch with the same members. */
export function setReadOnly(trial: Trial, isReadOnly: boolean): Promise<void> {
  return trial.change({ kind: 'writes', isReadOnly })
}

function restart(name: string, writes: number): Scenario {
  return {
    name,
    peers: 0,
    async run(trial) {
      await startAndWrite(trial, writes)
      await trial.stop()
      trial.arm()
      await trial.start()
    },
  }
}

function epochChange(name: string, peers: number): Scenario {
  return {
    name,
    peers,
    async run(trial) {
      await startAndWrite(trial, CHECKPOINT_WRITES)
      trial.arm()
      await setReadOnly(trial, true)
      trial.files.isArmed = false
      await setReadOnly(trial, false)
    },
  }
}

/** The subject is down during `miss`, and then needs the checkpoint of a peer. */
function catchUp(name: string, miss: (trial: Trial) => Promise<void>): Scenario {
  return {
    name,
    peers: 2,
    async run(trial) {
      await startAndWrite(trial, 1)
      await trial.stop()
      await miss(trial)
      await trial.start()
      trial.arm()
      await trial.until('an install', () => trial.files.hasFailed || trial.log.includes(INSTALLED))
      await trial.pass(100)
    },
  }
}

const INSTALLED = 'installed checkpoint from peer'

async function missWrites(trial: Trial): Promise<void> {
  await trial.write(8)
  await trial.pass(1100)
}

async function missEpochs(trial: Trial): Promise<void> {
  await setReadOnly(trial, true)
  await setReadOnly(trial, false)
}

async function interruptTransfer(trial: Trial): Promise<void> {
  await trial.start()
  const names = () => readdirSync(join(trial.path, 'checkpoints'))
  await trial.until('a transfer', () => names().some((name) => name.startsWith('received-')))
  await trial.stop()
}

export const SCENARIOS = {
  firstStart: {
    name: 'the first start',
    peers: 0,
    async run(trial) {
      trial.arm()
      await trial.start()
    },
  },
  replay: restart('a start from the initial state', 2),
  restore: restart('a start from a checkpoint', CHECKPOINT_WRITES + 4),
  checkpoint: {
    name: 'a checkpoint',
    peers: 0,
    async run(trial) {
      await startAndWrite(trial, CHECKPOINT_WRITES)
      trial.arm()
      await trial.write(CHECKPOINT_WRITES + 4)
      await trial.pass(100)
    },
  },
  changeAlone: epochChange('an epoch change of a single member', 0),
  change: epochChange('an epoch change of three members', 2),
  catchUp: catchUp('a catch-up', missWrites),
  follow: catchUp('a catch-up into a later epoch', missEpochs),
  resume: catchUp('a resumed catch-up into a later epoch', async (trial) => {
    await missEpochs(trial)
    await interruptTransfer(trial)
  }),
  join: {
    name: 'a join',
    peers: 1,
    joins: true,
    async run(trial) {
      await trial.write(2)
      await trial.start()
      trial.arm()
      await trial.change({ kind: 'add', address: trial.address })
    },
  },
  feed: {
    name: 'the join of another replica',
    peers: 0,
    async run(trial) {
      await startAndWrite(trial, 2)
      trial.arm()
      await trial.addPeer()
    },
  },
} satisfies Record<string, Scenario>
