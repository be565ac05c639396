import type { PartResult, Row } from './result.ts'

/** Prints the tables of a part, and then its notes. */
export function printResult({ tables, notes }: PartResult): void {
  for (const [name, rows] of Object.entries(tables)) {
    if (rows.length === 0) continue
    console.log(`\n${words(name)}`)
    printTable(rows)
  }
  if (notes.length > 0) console.log(['', ...notes].join('\n- '))
}

export function printTable(rows: readonly Row[]): void {
  console.log(tableLines(rows).join('\n'))
}

/** Prints the figures of a single measurement, one per line. */
export function printFigures(figures: Row): void {
  printTable(Object.entries(figures).map(([figure, value]) => ({ figure, value })))
}

/** Returns the headings, a rule, and one line per row. Columns of text are aligned left, and the others right. */
export function tableLines(rows: readonly Row[]): string[] {
  const columns = [...new Set(rows.flatMap(Object.keys))].map((name) => {
    const [heading, cells] = [words(name), rows.map((row) => cellText(row[name]))]
    const width = Math.max(heading.length, ...cells.map(({ length }) => length))
    const isText = typeof rows[0]?.[name] === 'string'
    return [heading, '-'.repeat(width), ...cells].map((text) => (isText ? text.padEnd(width) : text.padStart(width)))
  })
  return (columns[0] ?? []).map((_, line) =>
    columns
      .map((texts) => texts[line])
      .join('  ')
      .trimEnd(),
  )
}

/** Formats a value, with separators of thousands. A value that was not measured is a dash. */
export function cellText(value: Row[string] | undefined): string {
  return typeof value === 'number' ? value.toLocaleString('en', { maximumFractionDigits: 6 }) : (value ?? '–')
}

const ABBREVIATIONS = new Map(Object.entries({ micros: 'µs', cpu: 'CPU', js: 'JS', mb: 'MB' }))

/** Turns the name of a column into its heading: `p999Ms` is `p99.9 ms`, and `commandsPerSecond` is `commands/s`. */
export function words(column: string): string {
  // A name with a space is a heading already.
  if (column.includes(' ')) return column
  return column
    .replace(/^p99(9+)/, 'p99.$1')
    .replace(/Percent$/, ' %')
    .replace(/PerSecond$/, '/s')
    .replaceAll(/(?<=[a-z\d])[A-Z]+/g, (capitals) => ` ${capitals.toLowerCase()}`)
    .replaceAll(/[a-z]+/g, (word) => ABBREVIATIONS.get(word) ?? word)
}
