/** The pieces of Markdown that the reference pages share. */

/** A code span; empty for an empty text. */
export function code(text: string): string {
  if (text === '') return ''
  return text.includes('`') ? `\`\` ${text} \`\`` : `\`${text}\``
}

/** A fenced block. It names no language, because the tests of the pages run blocks that do. */
export function block(text: string): string {
  return `\`\`\`\n${text}\n\`\`\``
}

/** Escapes the characters of a help text that Markdown would take for emphasis or HTML, except in code spans. */
export function prose(text: string): string {
  return text.replaceAll(/`[^`]*`|[*<]/g, (found) => (found.length > 1 ? found : `\\${found}`))
}

export function table(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [titles, titles.map(() => '---'), ...rows]
  return lines.map((cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`).join('\n')
}
