import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/**
 * Returns the set of these built files and of all that they import by relative paths, directly or not. Declarations
 * lead to declarations, and code leads to code.
 */
export function reachableFrom(paths) {
  const found = new Set(paths)
  for (const path of found) {
    const extension = path.endsWith('.d.ts') ? '.d.ts' : '.js'
    const names = readFileSync(path, 'utf8').matchAll(/['"](\.\.?\/[^'"]+)\.[jt]s['"]/g)
    for (const [, name] of names) found.add(join(dirname(path), `${name}${extension}`))
  }
  return found
}
