/**
 * Translates the stack traces in the output of a test file. `--enable-source-maps` would do that too, but it costs
 * every file, also one that prints no stack trace, more CPU time than most tests take.
 */
import { readFileSync } from 'node:fs'
import { SourceMap, type SourceMapPayload } from 'node:module'
import { fileURLToPath } from 'node:url'

const POSITION = /(file:\/\/\S+\/build\/typescript\/[\w-]+\.js):(\d+):(\d+)/g
const INLINE_MAP = /^\/\/# sourceMappingURL=data:application\/json;base64,(.+)$/m

/** Replaces each position in a bundle by the position in its source file. */
export function withSourcePositions(output: string): string {
  const maps = new Map<string, SourceMap | null>()
  return output.replace(POSITION, (position, bundle: string, line: string, column: string) => {
    if (!maps.has(bundle)) maps.set(bundle, sourceMapOf(bundle))
    const entry = maps.get(bundle)?.findEntry(Number(line) - 1, Number(column) - 1)
    if (entry === undefined || !('originalSource' in entry)) return position
    const source = fileURLToPath(new URL(entry.originalSource, bundle))
    return `${source}:${entry.originalLine + 1}:${entry.originalColumn + 1}`
  })
}

/** Returns null for a bundle that is gone, such as one of a temporary copy of the project. */
function sourceMapOf(bundle: string): SourceMap | null {
  try {
    return new SourceMap(inlineSourceMap(readFileSync(new URL(bundle), 'utf8')))
  } catch {
    return null
  }
}

/** Returns the source map at the end of the text of a bundle. Throws if there is none. */
function inlineSourceMap(text: string): SourceMapPayload {
  const [, base64 = ''] = INLINE_MAP.exec(text) ?? []
  return JSON.parse(Buffer.from(base64, 'base64').toString())
}
