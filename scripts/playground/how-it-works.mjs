/**
 * Writes docs/how-it-works.md and its pictures: the chapters of the playground, played by the shipped core. A sentence
 * that is not true of its run is an error. `--check` compares instead of writing, and exits with 1 if something is
 * stale. Needs `--import ./scripts/typescript.mjs`.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Core } from '../../src/consensus/protocol/core.ts'
import { playBeats, wordsOf } from '../../src/tools/playground/chapters/chapter.ts'
import { CHAPTERS } from '../../src/tools/playground/chapters/index.ts'
import { diagramOf } from '../../src/tools/playground/diagram.ts'
import { openLab, Run } from '../../src/tools/playground/run.ts'
import { loadOldCore } from './old-rule.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '../..')
const docs = join(root, 'docs')
const FOLDER = 'how-it-works'

/** Pixels for each replica: GitHub shows pages with a width of about 800. */
const LANE = 220

const LINE = 120

const INTRODUCTION = `# How it works

Seven short stories say how replicas agree without a leader. You need to know nothing about consensus. In the playground
they move, and you can take over at any step: write something, crash a replica, drop a message.

\`\`\`sh page
epaxos playground
\`\`\`

\`\`\`text
http://127.0.0.1:…/
\`\`\`

\`epaxos playground --out DIR\` makes a folder for a web server. The page is one file, and runs the program of the
replicas in the browser: their protocol, engine and store, with time, links and disks that are simulated. It leaves out
heartbeats, the [thrifty mode](protocol.md#12-the-thrifty-mode), and unused places in the log that a restart closes.

In the pictures each line is a replica, and time runs downwards. Arrows are messages. A thick part of a line is a write
to the disk. Commands have numbers: 2.1 is the first one of replica 2.
`

const END = `## Read on

[The protocol](protocol.md) has all rules, with the reason for each, and what breaks without it.
[Architecture](architecture.md) says where they are in the code.
`

const files = await pages()
const stale = [...files].filter(([name, text]) => !existsSync(join(docs, name)) || read(name) !== text)
const left = existsSync(join(docs, FOLDER))
  ? readdirSync(join(docs, FOLDER)).filter((name) => !files.has(`${FOLDER}/${name}`))
  : []
if (process.argv.includes('--check')) {
  for (const name of [...stale.map(([one]) => one), ...left]) console.error(`stale: docs/${name}`)
  if (stale.length + left.length > 0) console.error('run `npm run generate`')
  process.exitCode = stale.length + left.length > 0 ? 1 : 0
} else {
  rmSync(join(docs, FOLDER), { recursive: true, force: true })
  mkdirSync(join(docs, FOLDER))
  for (const [name, text] of files) writeFileSync(join(docs, name), text)
  console.log(`docs/${FOLDER}.md: ${files.size} files, ${stale.length} changed`)
}

function read(name) {
  return readFileSync(join(docs, name), 'utf8')
}

/** @returns {Promise<Map<string, string>>} path below `docs/` → content */
async function pages() {
  const cores = { present: Core, old: await loadOldCore(root) }
  const files = new Map()
  const parts = [INTRODUCTION]
  for (const [at, chapter] of CHAPTERS.entries()) {
    parts.push(`## ${at + 1}. ${chapter.title}\n`)
    for (const [from, { begins }] of chapter.beats.entries()) {
      if (from > 0 && begins === undefined) continue
      const rule = begins ?? 'present'
      const run = new Run(await openLab({ replicas: 3, rule }, cores[rule]))
      const name = `${FOLDER}/${chapter.name}${from === 0 ? '' : `-${rule}`}.svg`
      const texts = []
      playBeats(chapter, from, run, (beat) => {
        const [wrong] = Object.entries(beat.says).find(([, holds]) => holds?.(run.world) === false) ?? []
        if (wrong !== undefined) throw new Error(`${chapter.title}: this is not true any more: ${wrong}`)
        texts.push(wordsOf(beat))
      })
      files.set(name, `${diagramOf(run.world, LANE, chapter.title)}\n`)
      parts.push(`${texts.map(wrapped).join('\n\n')}\n`, `![${chapter.title}, as a picture of the run](${name})\n`)
    }
  }
  return files.set(`${FOLDER}.md`, [...parts, END].join('\n'))
}

function wrapped(text) {
  const lines = ['']
  for (const word of text.split(' ')) {
    const line = lines.at(-1)
    if (line !== '' && line.length + 1 + word.length > LINE) lines.push(word)
    else lines[lines.length - 1] = line === '' ? word : `${line} ${word}`
  }
  return lines.join('\n')
}
