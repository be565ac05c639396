/** White space within a line. */
const SPACE = String.raw`[^\S\n]`

/**
 * Whether `output` is what a page shows. `…` stands for anything, alone in a line for any lines. Each word in `varying`
 * stands for another word, which `meanings` gets; `numbers` among them lets every number differ. Columns may have other
 * widths.
 */
export function isShown(
  shown: string,
  output: string,
  varying: readonly string[] = [],
  meanings: Map<string, string> = new Map(),
): boolean {
  const names: string[] = []
  const patternOf = (part: string) => {
    if (part === '…') return '.*'
    if (part.trim() === '') return part === '' ? '' : `${SPACE}+`
    if (varying.includes(part)) {
      names.push(part)
      return String.raw`(\S+)`
    }
    const exact = part.replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`)
    return varying.includes('numbers') ? exact.replaceAll(/\d+/g, String.raw`\d+`) : exact
  }
  const lines = shown
    .trimEnd()
    .split('\n')
    .map((line) => {
      if (line.trim() === '…') return '(?:.*\n)*?'
      const parts = line.trimEnd().split(/(\s+|…)/)
      return `${parts.map(patternOf).join('')}${SPACE}*\n`
    })
  const found = new RegExp(`^${lines.join('')}$`).exec(`${output.trimEnd()}\n`)
  for (const [i, name] of names.entries()) if (found !== null) meanings.set(name, found[i + 1] as string)
  return found !== null
}
