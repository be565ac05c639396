/**
 * Follows a page as its reader would: from top to bottom, in one shell, in a directory that resembles a clone.
 *
 * - A page that links to `deploy.md#local-cluster` does not start that cluster itself. `epaxos cluster` is started
 *   before the first commands below the link, with its data in `data/`, unless the page has a block `sh cluster`. In
 *   later commands, `PID0`, `PID1` and `PID2` stand for the process IDs of its replicas.
 * - A block `sh` is run; a command that may fail needs `|| …`. `sh NAME` is another terminal, whose last command may
 *   keep running until the next block with this name presses Ctrl-C.
 * - A block `text` is the output of the block before it (see `isShown`). Words after `text` capture output for later
 *   commands, as in `text PID`. With `text numbers`, every number may differ.
 * - A block `js` or `ts` is run, or saved under the name that follows. A block `LANGUAGE recipe …` is left out.
 * - The ports 7000 to 7009, 7100 to 7109, 7200 to 7209 and 6400 to 6409, the machines 10.0.0.1 to 10.0.0.9, `/var/lib`
 *   and `/etc` have stand-ins.
 */
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { transform } from 'esbuild'
import { logText } from '../../../src/cli/replica/log.ts'
import { plainEnvironment } from '../../support/cli.ts'
import { reservePortRange } from '../../support/ports.ts'
import { canRun } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { type Block, blocksOf } from './page.ts'
import { isShown } from './shown.ts'
import { Terminal } from './terminal.ts'

const ROOT = join(import.meta.dirname, '../../..')

/**
 * A block is skipped if all of its lines match: the test machine lacks the program or the packages that the line
 * installs, or the run takes minutes.
 */
const NOT_RUN = [
  /^(sudo|systemctl|journalctl|docker|pm2)/,
  /^npm (ci --prefix scripts|test|run (check|chaos|digests|mutants|model-check|reference)\b)/,
  /npm run bench -- meter$/,
]

/** Programs that pages use and that a machine may lack. A block that calls a missing one is skipped. */
const OPTIONAL = ['redis-cli', 'curl']

/** The progress output of a command that takes longer than a second. */
const PROGRESS = /^epaxos: \w+: (waiting for .*|.* MiB, \d+ %)\n/gm

/** The warning of an embedded replica that takes more than five seconds to start, and Node's hint after it. */
const SLOW_START = /^\(node:\d+\) EpaxosWarning: the replica is not ready: .*\n(\(Use `node --trace-warnings .*\n)?/gm

/** A replica's JSON log line; in a reader's terminal it would be plain text. */
const LOGGED = /^\{"level":.*\}\n/gm

/** Blocks that are not run here; `first-change.slow.test.ts` applies a diff. */
const PASSIVE = ['', 'text', 'json', 'dockerfile', 'diff', 'mermaid']

/** The link by which a page tells its reader to start the local cluster. */
const LOCAL_CLUSTER_LINK = 'deploy.md#local-cluster)'

/** The terminal in which the local cluster runs. */
const CLUSTER = 'cluster'

const CLUSTER_OUTPUT = `…
replica 0  pid PID0  …
replica 1  pid PID1  …
replica 2  pid PID2  …
…
ready: http://127.0.0.1:7001 http://127.0.0.1:7002 http://127.0.0.1:7003
`

/**
 * Follows a document in its own directory, which resembles a clone after `npm ci`.
 *
 * @throws Error with the line of the first block that does not behave as documented
 */
export async function follow(markdown: string): Promise<void> {
  // test/system/failover and test/system/deploy run the recipes.
  const blocks = blocksOf(markdown).filter(({ words }) => words[0] !== 'recipe')
  // Ports stay reserved until the process exits, so a page that runs nothing takes none.
  if (blocks.every(({ language }) => PASSIVE.includes(language))) return
  addLocalCluster(blocks, markdown)
  const reader = new Reader(await reservePortRange(40))
  try {
    for (const [i, block] of blocks.entries()) {
      const next = blocks[i + 1]
      await reader.read(block, next?.language === 'text' ? next : null).catch((error) => {
        throw new Error(`line ${block.line}: ${error.message}`)
      })
    }
  } finally {
    await reader.leave()
  }
}

/** Inserts the blocks that start the local cluster, if the page links to it and does not start it itself. */
function addLocalCluster(blocks: Block[], markdown: string): void {
  const line = markdown.split('\n').findIndex((text) => text.includes(LOCAL_CLUSTER_LINK)) + 1
  const first = blocks.findIndex((block) => block.line > line && !PASSIVE.includes(block.language))
  if (line === 0 || first === -1 || blocks.some(({ words }) => words[0] === CLUSTER)) return
  blocks.splice(
    first,
    0,
    { language: 'sh', words: [CLUSTER], text: 'epaxos cluster\n', line },
    { language: 'text', words: ['PID0', 'PID1', 'PID2'], text: CLUSTER_OUTPUT, line },
  )
}

class Reader {
  readonly #folder = mkdtempSync(join(tmpdir(), 'docs-'))
  readonly #firstPort: number
  readonly #terminals = new Map<string, Terminal>()
  /** Words of shown output that vary, and what they stand for. */
  readonly #meanings = new Map<string, string>()

  constructor(firstPort: number) {
    this.#firstPort = firstPort
    for (const name of readdirSync(ROOT)) {
      if (name !== 'data' && !name.startsWith('.')) symlinkSync(join(ROOT, name), join(this.#folder, name))
    }
    const home = join(this.#folder, '.home')
    mkdirSync(home)
    writeFileSync(join(home, '.curlrc'), 'silent\nshow-error\nnoproxy = *\n')
    symlinkSync(join(ROOT, 'dist/cli/main.js'), join(home, 'epaxos'))
    // The packages are already installed, and `npm ci` would first remove those of this project.
    writeFileSync(
      join(home, 'npm'),
      `#!/bin/sh\ncase $1 in ci|i|install|pack) ;; *) PATH=\${PATH#*:} exec npm "$@" ;; esac\n`,
    )
    chmodSync(join(home, 'npm'), 0o755)
  }

  async read(block: Block, shown: Block | null): Promise<void> {
    const { language, words, text } = block
    const [name = ''] = words
    if (language === 'sh') await this.#runCommands(name, text, shown)
    else if (language === 'js' || language === 'ts') await this.#runProgram(name, block, shown)
    else if (!PASSIVE.includes(language)) throw new Error(`cannot check a block in the language ${language}`)
  }

  async leave(): Promise<void> {
    await Promise.all([...this.#terminals.values()].map((terminal) => terminal.close()))
    rmSync(this.#folder, { recursive: true, force: true })
  }

  /** In a named terminal, commands may keep running after they print the expected output, until it is used again. */
  async #runCommands(name: string, text: string, shown: Block | null): Promise<void> {
    const lines = text.trim().split('\n')
    if (lines.every((line) => NOT_RUN.some((pattern) => pattern.test(line)))) return
    const needed = OPTIONAL.filter((program) => lines.some((line) => line.startsWith(`${program} `)))
    if (!canRun(`the block "${lines[0]}"`, ...needed)) return
    const terminal = await this.#terminal(name)
    const file = join(this.#folder, '.home', name, 'commands')
    writeFileSync(file, this.#here(text, name))
    terminal.run(file)
    const shows = () => shown === null || this.#isShown(terminal, name, shown)
    const isDone = () => terminal.failed !== null || (name !== '' && shows())
    await until(isDone, 'the end of the commands').catch(() => {})
    if (isDone() && !terminal.failed && shows()) return
    const why = terminal.failed || (isDone() ? '' : 'does not come to an end\n')
    throw new Error(`${why}prints\n${this.#there(terminal.output, name)}`)
  }

  /** Runs a program in the first terminal; one with a name is saved under it, for the commands that follow. */
  async #runProgram(name: string, { language, text }: Block, shown: Block | null): Promise<void> {
    const file = name || 'program.mjs'
    const { code } = await transform(this.#here(text, ''), { loader: language as 'js' | 'ts' })
    mkdirSync(dirname(join(this.#folder, file)), { recursive: true })
    writeFileSync(join(this.#folder, file), code)
    if (name === '') await this.#runCommands('', `node ${file}`, shown)
  }

  async #terminal(name: string): Promise<Terminal> {
    const known = this.#terminals.get(name)
    await known?.interrupt()
    if (known !== undefined) return known
    const home = join(this.#folder, '.home')
    for (const folder of ['var/lib', 'etc']) mkdirSync(join(home, name, folder), { recursive: true })
    const terminal = new Terminal(this.#folder, {
      ...plainEnvironment(),
      HOME: home,
      // Under xterm, `redis-cli --cluster` writes colours even to a pipe.
      TERM: 'dumb',
      PATH: `${home}:${process.env.PATH}`,
      EPAXOS_CLIENT_PORT: this.#here('7001', ''),
      EPAXOS_PEER_PORT: this.#here('7101', ''),
      EPAXOS_REDIS_PORT: this.#here('6401', ''),
      EPAXOS_URL: this.#here('http://127.0.0.1:7001', ''),
    })
    this.#terminals.set(name, terminal)
    return terminal
  }

  #isShown(terminal: Terminal, name: string, { text, words }: Block): boolean {
    return isShown(text, this.#there(terminal.output, name), words, this.#meanings)
  }

  /** Adapts a document's text to this machine: free ports, loopback addresses, and the test's directories. */
  #here(text: string, name: string): string {
    return text
      .replaceAll(/[\w.:-]+/g, (word) => this.#meanings.get(word) ?? word)
      .replaceAll(/\b7([012])0(\d)\b/g, (_, kind, i) => String(this.#firstPort + 10 * Number(kind) + Number(i)))
      .replaceAll(/\b640(\d)\b/g, (_, i) => String(this.#firstPort + 30 + Number(i)))
      .replaceAll(/\b10\.0\.0\.(\d)\b/g, '127.0.0.1$1')
      .replaceAll(/(?<![\w.])\/(?=(var\/lib|etc)\/)/g, `${join(this.#folder, '.home', name)}/`)
  }

  /** Translates output from this machine back to the document's addresses and paths. */
  #there(text: string, name: string): string {
    return text
      .replaceAll('\r\n', '\n')
      .replaceAll(PROGRESS, '')
      .replaceAll(SLOW_START, '')
      .replaceAll(LOGGED, (json) => `${logText(json)}\n`)
      .replaceAll(join(this.#folder, '.home', name), '')
      .replaceAll(/\b127\.0\.0\.1(\d)\b/g, '10.0.0.$1')
      .replaceAll(/\b\d{5}\b/g, (word) => {
        const i = Number(word) - this.#firstPort
        if (i >= 30 && i < 40) return `640${i % 10}`
        return i >= 0 && i < 30 ? `7${Math.floor(i / 10)}0${i % 10}` : word
      })
  }
}
