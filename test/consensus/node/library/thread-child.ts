/**
 * Runs a replica in a worker thread that ends without `close()`, in each way and on each server, one after the other.
 * Writes a line for each. What a thread leaves behind may end the whole process.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import { freePorts } from '../../../support/ports.ts'

const LIBRARY = new URL('../../../../dist/index.js', import.meta.url).href

const THREAD = `
  const { parentPort, workerData } = require('node:worker_threads')
  const { options, end, library } = workerData
  import(library).then(async ({ Replica, KeyValueStore, putCommand }) => {
    const replica = await Replica.open({ ...options, machine: new KeyValueStore() })
    await replica.ready()
    await replica.propose(putCommand('a', 'b'))
    parentPort.postMessage(replica.status().server)
    if (end === 'exit') process.exit(0)
    if (end === 'error') throw new Error('the thread fails')
  })`

const data = mkdtempSync(join(tmpdir(), 'epaxos-thread-'))
const [port] = await freePorts(1)
// One directory for all: what a thread leaves behind must not keep the next one out.
const options = { id: 0, peers: [`127.0.0.1:${port}`], data }
for (const server of [undefined, 'node', 'uws']) {
  for (const end of ['exit', 'error', 'terminate']) {
    const workerData = { library: LIBRARY, end, options: { ...options, ...(server !== undefined && { server }) } }
    const thread = new Worker(THREAD, { eval: true, execArgv: [], workerData })
    let ran = 'nothing'
    const ended = new Promise((resolve) => thread.on('exit', resolve))
    thread.on('error', (error: Error & { code?: string }) => {
      if (error.code !== undefined) ran = error.code
    })
    thread.on('message', (kind: string) => {
      ran = kind
      if (end === 'terminate') void thread.terminate()
    })
    await ended
    process.stdout.write(`${server ?? 'default'} ${end}: ${ran}\n`)
  }
}
rmSync(data, { recursive: true })
