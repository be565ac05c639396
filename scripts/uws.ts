/**
 * `npm run uws [-- SOURCE]`: installs its maker's release of uWebSockets.js in this clone, or the package at the git
 * URL SOURCE. It exits with 1 if the package cannot be installed, or has no binary that loads on this machine.
 *
 * package.json names the package as an optional peer, so `npm install --no-save` would skip it. It is therefore
 * installed in a directory of its own, and linked. `npm ci` removes only the link.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { loadUWebSockets, UWS_RELEASE } from '../src/consensus/transport/server.ts'
import { NPM } from './npm.mjs'

const NAME = 'uWebSockets.js'
const root = join(import.meta.dirname, '..')
const folder = join(root, 'build/uws')
const link = join(root, 'node_modules', NAME)
const [source = UWS_RELEASE] = process.argv.slice(2)

mkdirSync(folder, { recursive: true })
writeFileSync(join(folder, 'package.json'), JSON.stringify({ private: true, dependencies: { [NAME]: source } }))
const [program, ...npm] = NPM
const flags = ['--allow-git=root', '--ignore-scripts', '--no-audit', '--no-fund']
if (spawnSync(program as string, [...npm, 'install', ...flags], { cwd: folder, stdio: 'inherit' }).status !== 0) {
  fail(`failed to install ${source}`)
}

mkdirSync(join(root, 'node_modules'), { recursive: true })
rmSync(link, { recursive: true, force: true })
// On Windows, a junction needs no privilege. Other systems ignore the type.
symlinkSync(join(folder, 'node_modules', NAME), link, 'junction')

await loadUWebSockets().catch((error: Error) => fail(`${error.message}\nReplicas keep using node:http.`))
console.log(`${NAME} is installed, and replicas use it from their next start. Run this command again after npm ci.`)

function fail(why: string): never {
  console.error(why)
  process.exit(1)
}
