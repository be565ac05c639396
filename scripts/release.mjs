/**
 * Builds the release artifacts in build/release: the three packages, their checksums, an SBOM and the release notes.
 * Checks the tree and the packages. It publishes nothing, but prints the commands to do so.
 */
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import './typescript.mjs'

const { FORMAT_VERSION, RELEASES } = await import('../src/core/protocol/cluster-version.ts')

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const folder = join(root, 'build/release')
const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
const { name, version } = manifest

const changed = output('git', 'status', '--porcelain')
if (changed !== '') fail(`commit or remove this first:\n${changed}`)
if (RELEASES[FORMAT_VERSION] === undefined) {
  fail(`format ${FORMAT_VERSION} is not frozen: add it to RELEASES (CONTRIBUTING.md)`)
}
for (const stored of ['backup', 'directories.tar.br']) {
  const file = `test/system/upgrade/format-${FORMAT_VERSION}.${stored}`
  if (!existsSync(join(root, file))) fail(`${file} is missing: write it (CONTRIBUTING.md)`)
}
const notes = notesOf(version)
// Without flatc, `npm run check` would skip this step.
run(process.execPath, 'scripts/generate.mjs', '--check')
run('npm', 'run', 'check')

rmSync(folder, { recursive: true, force: true })
mkdirSync(folder, { recursive: true })
run('npm', 'pack', '--silent', '--pack-destination', folder)
run(process.execPath, 'scripts/pack-subsets.mjs', folder)
const tarballs = readdirSync(folder).sort()
writeFileSync(join(folder, 'SHA256SUMS'), tarballs.map(checksumLine).join(''))
writeFileSync(join(folder, 'sbom.json'), sbom())
writeFileSync(join(folder, 'notes.md'), notes)
process.env.EPAXOS_TARBALLS = folder
run('npm', 'test', '--', 'packaging/pack')
const isAudited = spawnSync('npm', ['audit', '--omit', 'dev'], { cwd: root, stdio: 'inherit' }).status === 0

console.log(`
build/release has the tarballs, SHA256SUMS, sbom.json and notes.md. Nothing is published. To do that:
${isAudited ? '' : '\n  npm audit --omit dev      # it found something, or did not work here: look at that first'}
  git tag v${version} && git push origin v${version}
${tarballs.map((tarball) => `  npm publish ./build/release/${tarball}`).join('\n')}

Put all these files beside the tag, with notes.md as its text. Record the commit in test/system/upgrade/commits.ts.`)

function checksumLine(tarball) {
  const hash = createHash('sha256').update(readFileSync(join(folder, tarball)))
  return `${hash.digest('hex')}  ${tarball}\n`
}

/** Returns the section of docs/changes.md for a version, with links relative to the repository root. */
function notesOf(wanted) {
  const page = readFileSync(join(root, 'docs/changes.md'), 'utf8')
  const part = page.split(/^## /m).find((one) => one.startsWith(`${wanted}\n`))
  if (part === undefined) fail(`docs/changes.md has no section for ${wanted}`)
  return `${part.slice(wanted.length).trim()}\n`.replaceAll(/\]\((?!\w+:)/g, '](docs/')
}

/**
 * Returns a CycloneDX SBOM from the lockfile without dev dependencies. In npm 11.19, `npm sbom --omit dev` also drops
 * a production package if a development dependency needs it too (npm/cli#7909).
 */
function sbom() {
  const place = mkdtempSync(join(tmpdir(), 'epaxos-release-'))
  try {
    // npm names the SBOM after the directory.
    const copy = join(place, name)
    mkdirSync(copy)
    copyFileSync(join(root, 'package-lock.json'), join(copy, 'package-lock.json'))
    writeFileSync(join(copy, 'package.json'), JSON.stringify({ ...manifest, devDependencies: {} }))
    run('npm', 'install', '--prefix', copy, '--package-lock-only', '--ignore-scripts', '--silent', '--no-audit')
    return output('npm', 'sbom', '--prefix', copy, '--package-lock-only', '--sbom-format', 'cyclonedx')
  } finally {
    rmSync(place, { recursive: true })
  }
}

function run(command, ...args) {
  const { status } = spawnSync(command, args, { cwd: root, stdio: 'inherit' })
  if (status !== 0) fail(`${command} ${args.join(' ')} failed`)
}

function output(command, ...args) {
  const { status, stdout, stderr } = spawnSync(command, args, { cwd: root, encoding: 'utf8' })
  if (status !== 0) fail(`${command} ${args.join(' ')} failed\n${stderr}`)
  return stdout
}

function fail(why) {
  console.error(`no release: ${why}`)
  process.exit(1)
}
