/**
 * Merges the recordings of many processes. A source file is part of many bundles, so they are merged by the positions
 * in the source that the source maps give for each token.
 */
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { decode } from '@jridgewell/sourcemap-codec'
import { inlineSourceMap } from '../runner/source-positions.ts'
import type { Recording } from './record.ts'

/** A token of a source file. Lines and columns start at 0. */
interface Token {
  readonly line: number
  readonly column: number
  isReached: boolean
}

/** Adjacent code that never ran. Lines start at 1. */
export interface Gap {
  readonly firstLine: number
  readonly lastLine: number
  /** The source from the start of the gap to the end of its first line. */
  readonly text: string
}

export interface FileCoverage {
  readonly path: string
  /** The lines with code, and those of them that ran completely. */
  readonly lines: number
  readonly reachedLines: number
  readonly gaps: readonly Gap[]
}

/** Returns the coverage of each source file whose path starts with `prefix`, in the order of the paths. */
export function merge(recordings: readonly Recording[], prefix: string): FileCoverage[] {
  const files = new Map<string, Map<string, Token>>()
  for (const url of new Set(recordings.flatMap(Object.keys))) {
    const text = readFileSync(new URL(url), 'utf8')
    const tokens = tokensOf(url, text, prefix, files)
    if (tokens.size === 0) continue
    for (const { [url]: ranges } of recordings) {
      if (ranges === undefined) continue
      const unreached = new Uint8Array(text.length)
      for (const [start, end] of ranges) unreached.fill(1, start, end)
      for (const [offset, token] of tokens) token.isReached ||= unreached[offset] === 0
    }
  }
  return [...files.keys()]
    .sort()
    .map((path) => coverageOf(path, [...files.get(path)!.values()]))
    .filter(({ lines }) => lines > 0)
}

/** Returns the tokens of a bundle by their offset in it, and adds those that are new to `files`. */
function tokensOf(url: string, text: string, prefix: string, files: Map<string, Map<string, Token>>) {
  const { sources, mappings } = inlineSourceMap(text)
  const paths = sources
    .map((source) => new URL(source ?? '', url))
    .map((source) => (source.protocol === 'file:' ? fileURLToPath(source) : ''))
  const tokens = new Map<number, Token>()
  let lineStart = 0
  for (const segments of decode(mappings)) {
    for (const [offset, source = -1, line = 0, column = 0] of segments) {
      const path = paths[source]
      if (!path?.startsWith(prefix)) continue
      const known = files.get(path) ?? new Map<string, Token>()
      const token = known.get(`${line}:${column}`) ?? { line, column, isReached: false }
      files.set(path, known.set(`${line}:${column}`, token))
      tokens.set(lineStart + offset, token)
    }
    lineStart = text.indexOf('\n', lineStart) + 1
  }
  return tokens
}

function coverageOf(path: string, all: readonly Token[]): FileCoverage {
  const source = readFileSync(path, 'utf8').split('\n')
  const textAt = ({ line, column }: Token) => source[line]!.slice(column)
  // V8 reports the brace after a `return` as code that never ran. Only some bundles map the start of an import.
  const tokens = all.filter((token) => token.column > 0 && !textAt(token).startsWith('}'))
  tokens.sort((a, b) => a.line - b.line || a.column - b.column)
  const gaps: Gap[] = []
  for (const [at, token] of tokens.entries()) {
    if (token.isReached) continue
    const gap = tokens[at - 1]?.isReached === false ? gaps.pop()! : { firstLine: token.line + 1, text: textAt(token) }
    gaps.push({ ...gap, lastLine: token.line + 1 })
  }
  const countLines = (some: readonly Token[]) => new Set(some.map(({ line }) => line)).size
  const lines = countLines(tokens)
  return { path, lines, reachedLines: lines - countLines(tokens.filter(({ isReached }) => !isReached)), gaps }
}
