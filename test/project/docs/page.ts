/** A fenced block of a page. */
export interface Block {
  readonly language: string
  /** What follows the language. */
  readonly words: readonly string[]
  readonly text: string
  /** The line number of the opening fence, starting at 1. */
  readonly line: number
}

/** The fenced blocks of a Markdown page. */
export function blocksOf(markdown: string): Block[] {
  const blocks: Block[] = []
  for (const found of markdown.matchAll(/^( *)```(.*)\n([\s\S]*?)^ *```$/gm)) {
    const [, indent = '', info = '', body = ''] = found
    const [language = '', ...words] = info.trim().split(/\s+/)
    const text = body.replaceAll(new RegExp(`^${indent}`, 'gm'), '')
    blocks.push({ language, words, text, line: markdown.slice(0, found.index).split('\n').length })
  }
  return blocks
}
