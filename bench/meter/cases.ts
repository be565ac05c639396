import type { CommandDefinition } from '../../src/store/commands/handler/definition.ts'

// Derives calls of a command from the syntax in its definition. A new command needs an entry here only if its syntax
// has a new placeholder, or if none of the derived calls does real work.

/** The data that a call runs on. */
export interface Shape {
  /** The number of elements of each collection. */
  readonly count: number
  /** The minimum sizes of the elements in bytes, which they take in turn. */
  readonly lengths: readonly number[]
}

/** The lengths of ObjectIds, UUIDs, SHA-256 digests and small documents: each alone, and all mixed. */
export const REAL_LENGTHS: readonly Shape['lengths'][] = [[24], [36], [64], [300], [24, 36, 64, 300]]

/** The time at which all commands run, in ms since 1970. */
export const NOW_MS = 1_700_000_000_000

/** Elements are numbers, so that `SORT` accepts them. Large ones differ only at the end, which is the worst case. */
export function element({ lengths }: Shape, index: number): string {
  return String(index + 1).padStart(lengths[index % lengths.length] as number, '0')
}

/** Returns the argument for one of `total` occurrences of a placeholder. */
type Filler = (shape: Shape, index: number, total: number) => string

const FILLERS: readonly (readonly [placeholders: string, filler: string | Filler])[] = [
  ['key', (_, index) => (index % 2 === 0 ? 'key' : 'other')],
  ['new-key', 'new'],
  ['element member field value pivot', element],
  ['count num-matches limit len', ({ count }) => String(count >>> 1)],
  ['numkeys numfields numids', (_shape, _index, total) => String(total)],
  ['id', (_, index) => `${index + 1}-1`],
  ['start cursor offset timeout min-idle-time entries-read ms', '0'],
  ['stop end', '-1'],
  ['min', '-inf'],
  ['max', '+inf'],
  ['score increment decrement weight rank index threshold bit length', '1'],
  ['seconds milliseconds time', String(2 * NOW_MS)],
  ['pattern', '*00*2'],
  ['group', 'group'],
  ['consumer', 'consumer'],
  ['type', 'i64'],
  ['how', 'SAT'],
  ['last-id', '9999999-0'],
]

const BY_PLACEHOLDER = new Map(FILLERS.flatMap(([names, filler]) => names.split(' ').map((name) => [name, filler])))

/** Further syntaxes, for calls that the placeholders do not produce. */
const EXTRA: readonly (readonly [names: RegExp, syntax: string])[] = [
  [/^h(expire|expireat)$/, 'key 2000000000 FIELDS numfields field [field …]'],
  [/^hlapse$/, 'key 9000000000000 [PURGE]'],
  [/^[hsz]rand(field|member)$/, 'key -1000'],
  [/^(ltrim|zremrangebyrank)$/, 'key 1 count'],
  [/^(lindex)$/, 'key count'],
  [/^zremrangebyscore$/, 'key 0 count'],
  [/^z(lexcount|rangebylex|remrangebylex)$/, 'key - +'],
  [/^zrevrangebylex$/, 'key + -'],
  [/^zrangestore$/, 'new-key key 0 -1'],
  [/^xadd$/, 'key MAXLEN 1 [DELREF] [ACKED] *|9999999-* field value'],
  [/^x(rev)?range$/, 'key -|+ +|-'],
  [/^xread$/, 'STREAMS key 0'],
  [/^xreadgroup$/, 'GROUP group consumer [NOACK] STREAMS key >|0'],
  [/^xpending$/, 'key group [IDLE 1000] - + count [consumer]'],
  [/^xgroup\|create$/, 'key NEW 0'],
  [/^xinfo\|stream$/, 'key FULL COUNT 0'],
  [/^sort(_ro)?$/, 'key [ALPHA] [LIMIT 0 1] [BY *] [GET # …]'],
  [/^(setnx|msetnx)$/, 'new-key value'],
  [/^copy$/, 'key new-key REPLACE'],
  [/^incrbyfloat$/, 'new-key 1e-600'],
  [/^hincrbyfloat$/, 'key NEW 1e-600'],
  [/^set(range|bit)$/, 'new-key 1000000 1'],
]

/** The commands whose only reply is an error. */
export const ALWAYS_FAIL: readonly string[] = ['object|freq']

/** A word with its alternatives, or a group in brackets with its alternatives. */
type Part = { readonly words: readonly string[] } | { readonly options: readonly Part[][]; readonly repeats: boolean }

/** One alternative of one part. */
type Choice = readonly [part: Part, alternative: number]

/** The syntax in the help of a command, and the further ones that its calls are derived from. */
export function syntaxesOf({ name, syntax }: CommandDefinition): string[] {
  return [syntax, ...EXTRA.filter(([names]) => names.test(name)).map(([, extra]) => extra)]
}

/**
 * The calls of a command, without its name: the shortest one, and a long one for each option and each alternative.
 * Many are errors, which must be metered too. Throws if the syntax has an unknown placeholder.
 */
export function callsOf(definition: CommandDefinition, shape: Shape, syntaxes = syntaxesOf(definition)): string[][] {
  const calls = syntaxes.flatMap((syntax) => {
    const [parts = []] = parse(syntax.match(/[[\]]|[^\s[\]]+/g) ?? [])
    // Each repeated key multiplies the work by the size of a collection.
    const repeats = /\[(key|GET)/.test(syntax) && definition.group !== 'bitmap' ? 3 : Math.min(shape.count >>> 1, 200)
    const long = [[], ...choicesIn(parts)].map((path) => fill(expand(parts, path, repeats), shape, repeats + 1))
    return [fill(expand(parts, [], 0), shape, 1), ...long]
  })
  return [...new Map(calls.map((call) => [call.join(' '), call])).values()]
}

/** Consumes the tokens up to a closing bracket, and returns their alternatives. */
function parse(tokens: string[]): Part[][] {
  const options: Part[][] = [[]]
  for (let token = tokens.shift(); token !== undefined && token !== ']'; token = tokens.shift()) {
    if (token === '|') options.push([])
    else if (token !== '[') options.at(-1)?.push({ words: token.split('|') })
    else {
      const inner = parse(tokens)
      const last = inner.at(-1)?.at(-1)
      const repeats = last !== undefined && 'words' in last && last.words[0] === '…'
      if (repeats) inner.at(-1)?.pop()
      options.at(-1)?.push({ options: inner, repeats })
    }
  }
  return options
}

/** Each choice that is not the default, after the choices that lead to it. */
function choicesIn(parts: readonly Part[]): Choice[][] {
  return parts.flatMap((part): Choice[][] => {
    if ('words' in part) return part.words.slice(1).map((_, at) => [[part, at + 1]])
    return part.options.flatMap((inner, at) => [[], ...choicesIn(inner)].map((rest): Choice[] => [[part, at], ...rest]))
  })
}

function expand(parts: readonly Part[], path: readonly Choice[], repeats: number): string[] {
  return parts.flatMap((part) => {
    const chosen = path.find(([one]) => one === part)?.[1]
    if ('words' in part) return part.words[chosen ?? 0] as string
    const words = expand(part.options[chosen ?? 0] as Part[], path, repeats)
    if (!part.repeats) return chosen === undefined ? [] : words
    // A repeated option appears only if it is chosen, and repeated placeholders always.
    return chosen !== undefined || isPlaceholder(words[0] as string) ? new Array(repeats).fill(words).flat() : []
  })
}

function fill(words: readonly string[], shape: Shape, total: number): string[] {
  const seen = new Map<string, number>()
  return words.map((word) => {
    if (!isPlaceholder(word)) return word
    const filler = BY_PLACEHOLDER.get(word)
    if (filler === undefined) throw new Error(`unknown placeholder "${word}": add it to bench/meter/cases.ts`)
    const index = seen.get(word) ?? 0
    seen.set(word, index + 1)
    return typeof filler === 'string' ? filler : filler(shape, index, total)
  })
}

function isPlaceholder(word: string): boolean {
  return /^[a-z]/.test(word)
}
