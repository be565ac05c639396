import { createHash } from 'node:crypto'
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')

/** File managers and editors leave hidden files, such as `.DS_Store`. */
const isSource = (name) => !name.startsWith('.')

/** Returns the hex SHA-256 of files and directories of the project, including their names, on any platform. */
export function hashOf(paths) {
  const hash = createHash('sha256')
  const visit = (path) => {
    const isFolder = statSync(join(root, path)).isDirectory()
    hash.update(`${path}\n`)
    if (!isFolder) hash.update(readFileSync(join(root, path)))
    else for (const name of readdirSync(join(root, path)).filter(isSource).sort()) visit(`${path}/${name}`)
  }
  paths.forEach(visit)
  return hash.digest('hex')
}
