import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'

export interface RegionTable {
  readonly regions: readonly string[]
  /** By the position of each region, in ms; the same from both ends. Within a region: between two machines of it. */
  readonly roundTripMs: readonly (readonly number[])[]
}

/** The maximum round-trip time: the protocol's timeouts and the simulated durations assume terrestrial links. */
const LONGEST_MS = 1000

/**
 * Parses `{"regions": [NAME, …], "roundTripMs": [[MS, …], …]}`; other fields are ignored. Throws an `EpaxosError` with
 * code `configuration` if it is invalid.
 */
export function regionTable(value: object): RegionTable {
  const { regions: names, roundTripMs } = value as Record<string, unknown>
  if (!Array.isArray(names) || !names.every((name) => typeof name === 'string' && /^[^,]+$/.test(name.trim()))) {
    throw configurationError('"regions" is not an array of names without commas')
  }
  const regions = names.map(normalized)
  const twice = regions.find((name, i) => regions.indexOf(name) !== i)
  if (twice !== undefined) throw configurationError(`region ${twice} occurs twice`)
  if (!Array.isArray(roundTripMs) || roundTripMs.length !== regions.length) {
    throw configurationError(`"roundTripMs" is not an array of ${regions.length} rows, one for each region`)
  }
  for (const [from, row] of roundTripMs.entries()) {
    if (!Array.isArray(row) || row.length !== regions.length) {
      throw configurationError(
        `the row of ${regions[from]} in "roundTripMs" is not an array of ${regions.length} numbers`,
      )
    }
    const to = row.findIndex((ms) => typeof ms !== 'number' || ms < 0 || ms > LONGEST_MS)
    if (to >= 0) {
      const what = `${regions[from]} to ${regions[to]} is ${JSON.stringify(row[to])}`
      throw configurationError(`${what}: a round trip must be a number from 0 to ${LONGEST_MS}, in ms`)
    }
  }
  const table = roundTripMs as number[][]
  const both = (from: number, to: number) => {
    const [there, back] = [table[from]?.[to] as number, table[to]?.[from] as number]
    // A zero stands for a direction that was not measured, as in a table with only one triangle.
    if (there + back === 0 && from !== to)
      throw configurationError(`${regions[from]} to ${regions[to]} is 0 in both directions: measure one of them`)
    return ((there || back) + (back || there)) / 2
  }
  return { regions, roundTripMs: table.map((row, from) => row.map((_, to) => both(from, to))) }
}

/**
 * The positions of the regions with these names. Throws an `EpaxosError` with code `configuration` if there is no such
 * region, or if one is named twice.
 */
export function positionsOf({ regions }: RegionTable, names: readonly string[]): number[] {
  return names.map(normalized).map((name, i, all) => {
    if (all.indexOf(name) !== i) throw configurationError(`region ${name} is named twice`)
    const position = regions.indexOf(name)
    if (position >= 0) return position
    const nearest = [...regions].sort((a, b) => distance(a, name) - distance(b, name)).slice(0, 3)
    throw configurationError(`unknown region ${name}; the closest names are ${nearest.join(', ')}`)
  })
}

/** Keyboards and editors differ in how they encode an accent or a space. */
function normalized(name: string): string {
  return name.trim().replaceAll(/\s+/g, ' ').normalize()
}

/** How many characters to add, remove or replace (Levenshtein). */
function distance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i)
  for (const [i, letter] of [...a.toLowerCase()].entries()) {
    const next = [i + 1]
    for (const [j, other] of [...b.toLowerCase()].entries()) {
      const replaced = (row[j] as number) + (letter === other ? 0 : 1)
      next.push(Math.min(replaced, (row[j + 1] as number) + 1, (next[j] as number) + 1))
    }
    row = next
  }
  return row.at(-1) as number
}

function configurationError(message: string): EpaxosError {
  return new EpaxosError(ErrorCode.configuration, message)
}
