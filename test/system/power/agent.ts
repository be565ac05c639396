/** Builds agent-program.ts, and calls its functions in another process. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Writable } from 'node:stream'
import { build, type Plugin } from 'esbuild'
import { HANG_MS } from '../../support/until.ts'
import type { Calls } from './agent-program.ts'
import type { Terminal } from './guest.ts'

interface AgentProcess {
  readonly input: Writable
  readonly exited: Promise<unknown>
}

type Launch = (onOutput: (line: string) => void) => AgentProcess

/** Bundles the program with the build in `project`. Under emulation, one file loads much faster than hundreds. */
export async function bundleAgent(project: string, outfile: string): Promise<void> {
  const path = join(project, 'dist/index.js')
  const built: Plugin = {
    name: 'built',
    setup: ({ onResolve }) => onResolve({ filter: /src\/index\.ts$/ }, () => ({ path })),
  }
  await build({
    entryPoints: [join(import.meta.dirname, 'agent-program.ts')],
    outfile,
    bundle: true,
    platform: 'node',
    minifyWhitespace: true,
    external: ['lmdb', 'uWebSockets.js'],
    // Only `require` searches NODE_PATH.
    supported: { 'dynamic-import': false },
    plugins: [built],
    logLevel: 'error',
  })
}

/** A call starts the process if it is not running. */
export class Agent {
  readonly #launch: Launch
  readonly #pending = new Map<number, (response: { result?: unknown; error?: string }) => void>()
  #process: AgentProcess | null = null
  #lastId = 0

  static inGuest(terminal: Terminal, program: string): Agent {
    return new Agent((onOutput) => ({ input: terminal.input, exited: terminal.run(`node ${program}`, onOutput) }))
  }

  static onHost(program: string, packages: string): Agent {
    return new Agent((onOutput) => {
      const child = spawn(process.execPath, [program], { env: { ...process.env, NODE_PATH: packages } })
      for (const stream of [child.stdout, child.stderr]) createInterface(stream).on('line', onOutput)
      return { input: child.stdin, exited: once(child, 'close').then(([code, signal]) => code ?? signal) }
    })
  }

  private constructor(launch: Launch) {
    this.#launch = launch
  }

  /** Resolves when the process has exited. */
  async exited(): Promise<void> {
    await this.#process?.exited
  }

  call<Name extends keyof Calls>(name: Name, ...args: Parameters<Calls[Name]>) {
    const id = ++this.#lastId
    this.#process ??= this.#start()
    this.#process.input.write(`${JSON.stringify([id, name, ...args])}\n`)
    return new Promise<Awaited<ReturnType<Calls[Name]>>>((resolve, reject) => {
      const timer = setTimeout(() => this.#pending.get(id)?.({ error: 'timed out' }), HANG_MS)
      this.#pending.set(id, ({ result, error }) => {
        clearTimeout(timer)
        this.#pending.delete(id)
        if (error === undefined) resolve(result as never)
        else reject(new Error(`${name}: ${error}`))
      })
    })
  }

  #start(): AgentProcess {
    let output = ''
    const started = this.#launch((line) => {
      if (line.startsWith('@')) {
        const response = JSON.parse(line.slice(1))
        this.#pending.get(response.id)?.(response)
      } else if (line !== '') output = `${output}\n${line}`.slice(-1000)
    })
    void started.exited.then((code) => {
      this.#process = null
      for (const settle of this.#pending.values()) settle({ error: `the process exited with ${code}${output}` })
    })
    return started
  }
}
