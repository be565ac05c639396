import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'

/** A place in the source, and its text with the defect. */
export interface Patch {
  /** A path below `src/`. */
  readonly file: string
  readonly from: string
  readonly to: string
}

const ROOT = resolve(import.meta.dirname, '../..')

const PARTS = [
  ...['package.json', 'package-lock.json', 'tsconfig.json'],
  ...['proof', 'scripts', 'src', 'test', 'bench/harness/virtual-cluster.ts', 'bench/meter'],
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
  const directory = mkdtempSync(join(tmpdir(), 'epaxos-copy-'))
  try {
    for (const part of PARTS) {
      cpSync(join(ROOT, part), join(directory, part), { recursive: true, filter: isSource })
    }
    symlinkSync(join(ROOT, 'node_modules'), join(directory, 'node_modules'))
    for (const [path, text] of patchedSources(patches, directory)) writeFileSync(path, text)
    return directory
  } catch (error) {
    rmSync(directory, { recursive: true, force: true })
    throw error
  }
}

/** Other tests install thousands of files below `test`. */
const isSource = (path: string) => basename(path) !== 'node_modules'

/** Returns the new text of each patched file of a project, by path. Each patch must match exactly one place. */
export function patchedSources(patches: readonly Patch[], project: string): Map<string, string> {
  const texts = new Map<string, string>()
  for (const { file, from, to } of patches) {
    const path = join(project, 'src', file)
    const parts = (texts.get(path) ?? readFileSync(path, 'utf8')).split(from)
    if (parts.length !== 2)
      throw new Error(`invalid patch of src/${file}: must match once, got ${parts.length - 1} matches of ${from}`)
    texts.set(path, parts.join(to))
  }
  return texts
}
