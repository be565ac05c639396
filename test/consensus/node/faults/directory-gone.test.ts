import { rmSync, writeFileSync } from 'node:fs'
import { cp, mkdir, mkdtemp, readdir, rename, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Replica } from '../../../../src/embedded/replica.ts'
import { KeyValueMachine } from '../../../../src/store/key-value/machine.ts'
import { freePorts } from '../../../support/ports.ts'
import { requiring } from '../../../support/requirements.ts'
import { sideBySide } from '../../../support/side-by-side.ts'

const suite = sideBySide('a replica that loses its data directory', 8)
const test = requiring(suite, 'removal of open files')

const LOSSES: readonly [what: string, lose: (data: string) => Promise<void>][] = [
  ['the directory', async (data) => rmSync(data, { recursive: true })],
  [
    'all that is in it, with its lock',
    async (data) => {
      for (const name of ['lock', ...(await readdir(data))])
        await rm(join(data, name), { recursive: true, force: true })
    },
  ],
  [
    'the folder of the checkpoints to a file',
    async (data) => {
      rmSync(join(data, 'checkpoints'), { recursive: true })
      writeFileSync(join(data, 'checkpoints'), '')
    },
  ],
  [
    'the directory to a copy of it',
    async (data) => {
      await cp(data, `${data}.copy`, { recursive: true, filter: (path) => !/\/lock\/./.test(path) })
      await rename(data, `${data}.old`)
      await rename(`${data}.copy`, data)
    },
  ],
]

for (const [what, lose] of LOSSES) {
  test(`stops and logs why, because its writes would be reported as durable: ${what}`, async () => {
    const folder = await mkdtemp(join(tmpdir(), 'epaxos-gone-'))
    const data = join(folder, 'data')
    const [port] = (await freePorts(1)) as [number]
    const failure = new Promise<Error & { code?: string }>((resolve) => {
      const place = { id: 0, peers: [`127.0.0.1:${port}`], data }
      const options = { ...place, machine: new KeyValueMachine(), onFailure: resolve }
      void Replica.open(options).then(() => lose(data), resolve)
    })
    const { code, message } = await failure
    assert.is(code, 'storage')
    assert.match(message, /^the data directory is no longer accessible: .*epaxos-gone-/)
    await rm(folder, { recursive: true })
  })
}

test('also stops while it waits for a cluster: a disk that was mounted late hides the directory', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'epaxos-hidden-'))
  const data = join(folder, 'data')
  const [port] = (await freePorts(1)) as [number]
  const failure = new Promise<Error & { code?: string }>((resolve) => {
    const place = { id: 0, peers: [`127.0.0.1:${port}`], data, bootstrap: false }
    const options = { ...place, machine: new KeyValueMachine(), onFailure: resolve }
    void Replica.open(options).then(async () => {
      await rename(data, `${data}.hidden`)
      await mkdir(data)
    }, resolve)
  })
  const { code, message } = await failure
  assert.is(code, 'storage')
  assert.match(message, /^the data directory is no longer accessible: .*epaxos-hidden-/)
  await rm(folder, { recursive: true })
})

suite.run()
