/** The parsed contents of a YAML file. */
export type Yaml = string | readonly Yaml[] | { readonly [key: string]: Yaml }

interface Line {
  readonly indent: number
  readonly text: string
  readonly number: number
}

/** `key: value`; the value may be on the lines below. */
const PAIR = /^("[^"]*"|[\w./-]+):(?: +(.*))?$/

/**
 * Reads the documents of a file in the part of YAML that manifests need: mappings, sequences, texts and `>-`. Throws an
 * Error for anything else, so that what it accepts means the same to every reader. All scalars are texts.
 */
export function parseYaml(text: string): Yaml[] {
  return text.split(/^---\n/m).map((document) => {
    const lines = document.split('\n').flatMap((line, i): Line[] => {
      const trimmed = line.replace(/(^| +)#.*$/, '').trim()
      return trimmed === '' ? [] : [{ indent: line.search(/\S/), text: trimmed, number: i + 1 }]
    })
    const value = parseValue(lines, 0)
    if (lines.length > 0) throw wrong(lines[0] as Line)
    return value
  })
}

/** Takes the lines of one value, which are indented by at least `indent`. */
function parseValue(lines: Line[], indent: number): Yaml {
  const [first] = lines
  if (first === undefined || first.indent < indent) return ''
  if (first.text.startsWith('- ')) return parseSequence(lines, first.indent)
  return PAIR.test(first.text) ? parseMapping(lines, first.indent) : parseScalar(lines.shift() as Line)
}

function parseSequence(lines: Line[], indent: number): Yaml[] {
  const values: Yaml[] = []
  for (let line = lines[0]; line?.indent === indent && line.text.startsWith('- '); line = lines[0]) {
    const text = line.text.slice(1).trimStart()
    if (text === '>-') {
      lines.shift()
      values.push(parseFolded(lines, indent))
      continue
    }
    // The item begins on the line of its dash.
    lines[0] = { ...line, text, indent: indent + line.text.length - text.length }
    values.push(parseValue(lines, indent + 1))
  }
  return values
}

function parseMapping(lines: Line[], indent: number): Yaml {
  const pairs = new Map<string, Yaml>()
  for (let line = lines[0]; line?.indent === indent; line = lines[0]) {
    const [, key, rest] = PAIR.exec(line.text) ?? []
    if (key === undefined || pairs.has(key)) throw wrong(line)
    lines.shift()
    if (rest === '>-') pairs.set(key, parseFolded(lines, indent))
    else if (rest !== undefined) pairs.set(key, parseScalar({ ...line, text: rest }))
    // A sequence may stand below its key without more indentation.
    else pairs.set(key, parseValue(lines, lines[0]?.text.startsWith('- ') ? indent : indent + 1))
  }
  return Object.fromEntries(pairs)
}

function parseFolded(lines: Line[], indent: number): string {
  const texts: string[] = []
  while ((lines[0]?.indent ?? 0) > indent) texts.push((lines.shift() as Line).text)
  return texts.join(' ')
}

function parseScalar(line: Line): Yaml {
  const { text } = line
  if (/^\[.*\]$/.test(text))
    return text
      .slice(1, -1)
      .split(/, */)
      .map((item) => parseScalar({ ...line, text: item }))
  if (/^"[^"\\]*"$/.test(text)) return text.slice(1, -1)
  if (/^(?:[\w/.$]|-\w)[^"'{}[\]|>&*!%@`]*$/.test(text) && !text.includes(': ')) return text
  throw wrong(line)
}

function wrong({ number, text }: Line): Error {
  return new Error(`line ${number} of the file is no YAML that everybody reads alike: ${text}`)
}
