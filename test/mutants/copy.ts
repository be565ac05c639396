import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import type { Patch } from './mutant.ts'

const ROOT = resolve(import.meta.dirname, '../..')

const PARTS = [
  ...['package.json', 'package-lock.json', 'tsconfig.json'],
  ...['scripts', 'src', 'test', 'bench/harness/virtual-cluster.ts', 'bench/meter'],
]

/** Runs `body` with a copy of the project that contains the patches. */
export function inCopy<T>(patches: readonly Patch[], body: (directory: string) => T): T {
  const directory = copyWith(patches)
  try {
    return body(directory)
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}

/** Returns a directory with a copy of the project that contains the patches. The caller removes it. */
export function copyWith(patches: readonly Patch[]): string {
  const directory = mkdtempSync(join(tmpdir(), 'epaxos-mutant-'))
  try {
    for (const part of PARTS) {
      cpSync(join(ROOT, part), join(directory, part), { recursive: true, filter: isSource })
    }
    symlinkSync(join(ROOT, 'node_modules'), join(directory, 'node_modules'))
    for (const { file, from, to } of patches) patch(join(directory, 'src', file), from, to)
    return directory
  } catch (error) {
    rmSync(directory, { recursive: true, force: true })
    throw error
  }
}

/** Other tests install thousands of files below `test`. */
const isSource = (path: string) => basename(path) !== 'node_modules'

/** Throws unless the source has exactly one such place: a mutant must not become outdated unnoticed. */
function patch(path: string, from: string, to: string): void {
  const source = readFileSync(path, 'utf8')
  if (source.split(from).length !== 2) throw new Error(`${path} has not exactly one place that reads ${from}`)
  writeFileSync(
    path,
    source.replace(from, () => to),
  )
}
