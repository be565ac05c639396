/** The memory limits of Linux control groups. Node.js reports only that of the process's own group. */
import { readFileSync } from 'node:fs'
import { posix } from 'node:path'

/** Returns the text of a file, or null if it cannot be read. */
export type ReadText = (path: string) => string | null

/**
 * Returns the smallest memory limit, in bytes, of the cgroup of this process and of its ancestors, in cgroup v1 and v2.
 * Returns infinity if there is none. With v2, ancestors outside the cgroup namespace of a container are not visible.
 */
export function cgroupMemoryLimit(read: ReadText = readText): number {
  const limits = foldersOf(read).flatMap((folder) => [
    read(`${folder}/memory.max`),
    read(`${folder}/memory.high`),
    read(`${folder}/memory.limit_in_bytes`),
    // In v1, this also covers the ancestors that are not mounted.
    /^hierarchical_memory_limit (\d+)$/m.exec(read(`${folder}/memory.stat`) ?? '')?.[1],
  ])
  return Math.min(...limits.map(Number).filter((bytes) => bytes > 0))
}

/** The folders of this process's memory cgroups and of their mounted ancestors. */
function foldersOf(read: ReadText): string[] {
  const groups = read('/proc/self/cgroup') ?? ''
  const paths = {
    cgroup: /^\d+:(?:[^:\n]*,)?memory(?:,[^:\n]*)?:(.*)$/m.exec(groups)?.[1],
    cgroup2: /^0::(.*)$/m.exec(groups)?.[1],
  }
  return (read('/proc/self/mountinfo') ?? '').split('\n').flatMap((line) => {
    const [mount = '', fileSystem = ''] = line.split(' - ')
    const [, , , root = '', point = ''] = mount.split(' ').map(unescaped)
    const [type, , options = ''] = fileSystem.split(' ')
    const path = type === 'cgroup2' || (type === 'cgroup' && options.split(',').includes('memory')) ? paths[type] : null
    if (typeof path !== 'string') return []
    const names = posix.relative(root, path).split('/')
    // A mount of an unrelated group says nothing about this process.
    if (names.includes('..')) return []
    return Array.from({ length: names.length + 1 }, (_, depth) => posix.join(point, ...names.slice(0, depth)))
  })
}

/** `mountinfo` writes spaces and backslashes as octal escapes. */
function unescaped(field: string): string {
  return field.replace(/\\([0-7]{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8)))
}

function readText(path: string): string | null {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return null
  }
}
