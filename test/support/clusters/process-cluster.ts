import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { MISCOUNT } from '../../../src/consensus/flow/miscounts.ts'
import { Cli, type CliOptions } from '../cli.ts'
import { freePorts } from '../ports.ts'

export interface Ending {
  /** The signal that ends the processes that still run; SIGKILL by default. */
  readonly signal?: NodeJS.Signals
  /** Keeps the folder if the test throws, and prints its path. */
  readonly keepOnFailure?: boolean
}

/** The base of the clusters of real processes. It owns their folder, and ends every process that they have started. */
export class ProcessCluster {
  /** Holds the data directories. */
  readonly folder: string
  readonly #started = new Set<Cli>()

  /** @param folder by default a new temporary one */
  constructor(folder = mkdtempSync(join(tmpdir(), 'epaxos-cluster-'))) {
    this.folder = folder
  }

  /** Returns the path of a data directory or a file in the folder. */
  path(name: string | number): string {
    return join(this.folder, `${name}`)
  }

  /** Deletes the data directory of a replica that is down. */
  erase(name: string | number): void {
    rmSync(this.path(name), { recursive: true })
  }

  /** Starts `epaxos` with the arguments, or another program if one is given. */
  spawn(args: readonly string[], options?: CliOptions, program?: readonly string[]): Cli {
    const cli = new Cli(args, options, program)
    this.#started.add(cli)
    // A long run restarts its replicas thousands of times, and each process holds its output.
    void cli.exited().then(() => this.#started.delete(cli))
    return cli
  }

  /** Kills the processes, and removes the folder. */
  close(): Promise<void> {
    return this.run(async () => {})
  }

  /** Runs a test. However it ends, stops the processes and removes the folder. */
  protected async run(test: () => Promise<void>, { signal, keepOnFailure = false }: Ending = {}): Promise<void> {
    let isKept = keepOnFailure
    try {
      await test()
      isKept = false
    } finally {
      await Promise.all([...this.#started].map((cli) => stopProcess(cli, signal)))
      if (isKept) console.log(`the data directories are in ${this.folder}`)
      else rmSync(this.folder, { recursive: true, force: true })
    }
  }
}

/** Ends a process, if it runs, and waits until it is gone. Rejects if it has logged that it miscounted its memory. */
export async function stopProcess(cli: Cli | null | undefined, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
  if (!cli || cli.ended) return
  cli.process.kill(signal)
  // A stopped process does not end before it continues.
  if (process.platform !== 'win32') cli.process.kill('SIGCONT')
  await cli.exited()
  if (cli.stderr.includes(MISCOUNT)) throw new Error(`a replica has miscounted:\n${cli.stderr}`)
}

/** Returns free addresses on loopback, as `HOST:PORT`. */
export async function freeAddresses(count: number): Promise<string[]> {
  return (await freePorts(count)).map((port) => `127.0.0.1:${port}`)
}
