import { execFile } from 'node:child_process'
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { withFolder } from './cli.ts'
import { HANG_MS } from './until.ts'

const ROOT = join(import.meta.dirname, '../..')

/**
 * Runs `use` in a project that has `files` and the built package, with its dependencies but without the optional
 * uWebSockets.js. This needs no registry; `packaging/pack` tests a real installation.
 */
export function withInstalled(files: Record<string, string>, use: (project: string) => Promise<void>): Promise<void> {
  return withFolder(async (project) => {
    for (const name of ['dist', 'package.json']) {
      cpSync(join(ROOT, name), join(project, 'node_modules/epaxos', name), { recursive: true })
    }
    const { dependencies, version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
    for (const name of Object.keys(dependencies)) addPackage(project, name)
    writeFileSync(join(project, 'package.json'), JSON.stringify({ type: 'module', dependencies: { epaxos: version } }))
    for (const [name, text] of Object.entries(files)) writeFileSync(join(project, name), text)
    await use(project)
  })
}

/** Links one of this repository's packages into the project. */
export function addPackage(project: string, name: string): void {
  const link = join(project, 'node_modules', name)
  mkdirSync(dirname(link), { recursive: true })
  symlinkSync(join(ROOT, 'node_modules', name), link)
}

/** Runs a command to its end, and returns its trimmed stdout. Rejects, with its stderr, if it fails. */
export async function outputOf(cwd: string, [program = '', ...args]: readonly string[]): Promise<string> {
  return (await promisify(execFile)(program, args, { cwd, timeout: HANG_MS })).stdout.trim()
}

/** A program that writes to a single replica, and prints what it reads or the error. Arguments: `PORT [DIRECTORY]`. */
export const SINGLE_REPLICA = `
import { KeyValueStore, Replica } from 'epaxos'

async function main([port, data]) {
  const storage = data === undefined ? { durability: 'memory' } : { data }
  const replica = await Replica.open({ id: 0, peers: ['127.0.0.1:' + port], machine: new KeyValueStore(), ...storage })
  await replica.ready()
  await replica.put('key', 'works')
  console.log(await replica.get('key'))
  await replica.close()
}
main(process.argv.slice(2)).catch((error) => console.log(error.code + ': ' + error.message))
`
