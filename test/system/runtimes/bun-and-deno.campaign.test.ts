import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { outputOf, SINGLE_REPLICA, withInstalled } from '../../support/installed.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { BUN, DENO } from './programs.ts'

const test = suite('Bun and Deno')
const withPackages = requiring(test, 'packages of test/system/runtimes')

const RUNTIMES = {
  Bun: [BUN, '--no-install'],
  Deno: [DENO, 'run', '--allow-all', '--no-lock'],
}

const FILES = {
  'single.js': SINGLE_REPLICA,
  'engine.js': `
    import { readFileSync } from 'node:fs'
    import { EVERYTHING, loadEngine } from 'epaxos/engine'

    const exported = await WebAssembly.compile(readFileSync(new URL(import.meta.resolve('epaxos/engine.wasm'))))
    for (const module of [undefined, exported]) {
      const engine = await loadEngine({ replicas: 3, module })
      engine.dependencies(0, 1, Uint32Array.of(EVERYTHING))
      console.log(engine.dependencies(1, 1, Uint32Array.of(EVERYTHING)).join())
    }`,
  // A member of three. The second one keeps its journal in LMDB.
  'member.js': `
    import { KeyValueStore, Replica, serveClients } from 'epaxos'

    const [id, port, ...ports] = process.argv.slice(2).map(Number)
    const peers = ports.map((port) => '127.0.0.1:' + port)
    const journal = id === 1 ? 'lmdb' : 'file'
    const replica = await Replica.open({ id, peers, data: 'data-' + id, journal, machine: new KeyValueStore() })
    await serveClients(replica, { host: '127.0.0.1', port })
    await replica.ready()
    console.log('ready')`,
  // Adds 100 to a counter, and prints it.
  'client.js': `
    import { connect } from 'epaxos/client'

    const db = await connect('ws://127.0.0.1:' + process.argv[2])
    await Promise.all(Array.from({ length: 100 }, () => db.increment('counter')))
    console.log(await db.get('counter'))
    await db.close()`,
}

async function kill(child: ChildProcess): Promise<void> {
  if (child.kill('SIGKILL')) await once(child, 'exit')
}

for (const [name, runtime] of Object.entries(RUNTIMES)) {
  withPackages(`${name}: the engine runs, from the embedded and from the exported module`, () =>
    withInstalled(FILES, async (project) => {
      assert.is(await outputOf(project, [...runtime, 'engine.js']), '1,0,0\n1,0,0')
    }),
  )

  withPackages(`${name}: a replica runs and closes, in memory and on disk`, () =>
    withInstalled(FILES, async (project) => {
      const command = [...runtime, 'single.js', ...(await freePorts(1)).map(String)]
      for (const data of [[], ['data'], ['data']]) assert.is(await outputOf(project, [...command, ...data]), 'works')
    }),
  )

  withPackages(`${name}: three durable replicas lock their directories, and lose no write to kill -9`, () =>
    withInstalled(FILES, async (project) => {
      const [spare = '', ...ports] = (await freePorts(7)).map(String)
      const members: ChildProcess[] = []
      const start = async (id: number) => {
        const [program = '', ...args] = [...runtime, 'member.js', `${id}`, `${ports[id]}`, ...ports.slice(3)]
        const child = spawn(program, args, { cwd: project, stdio: ['ignore', 'pipe', 'inherit'] })
        members[id] = child
        let output = ''
        child.stdout.on('data', (text) => {
          output += text
        })
        await until(() => output.includes('ready') || child.exitCode !== null, `the start of replica ${id}`)
        assert.is(child.exitCode, null)
      }
      const countAt = (id: number) => outputOf(project, [...runtime, 'client.js', `${ports[id]}`])
      try {
        await Promise.all([0, 1, 2].map(start))
        assert.is(await countAt(0), '100')
        assert.match(await outputOf(project, [...runtime, 'single.js', spare, 'data-0']), /^locked: /)

        await kill(members[0] as ChildProcess)
        assert.is(await countAt(1), '200')
        await start(0)
        assert.is(await countAt(0), '300')

        await Promise.all(members.map(kill))
        await Promise.all([0, 1, 2].map(start))
        assert.is(await countAt(2), '400')
      } finally {
        await Promise.all(members.map(kill))
      }
    }),
  )
}

test.run()
