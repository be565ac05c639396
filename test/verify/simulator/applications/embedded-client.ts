import { encodeGroup } from '../../../../src/consensus/execution/groups.ts'
import { CallQueue } from '../../../../src/consensus/node/call-queue.ts'
import { CommandError, ErrorCode } from '../../../../src/core/base/errors.ts'
import type { Call } from '../../../../src/store/encoding/calls.ts'
import type { ReplicaRun } from '../cluster/replica-run.ts'
import type { Host } from './host.ts'
import type { Servers } from './servers.ts'

/** An application in the process of a replica with the option `ordered`. It calls the shipped `CallQueue`. */
export class EmbeddedClient {
  readonly host: Host
  readonly #run: ReplicaRun
  readonly #queue: CallQueue
  /** Rejects when the process ends, after which the queue settles nothing. */
  readonly #ended: Promise<never>

  constructor(host: Host, run: ReplicaRun, { replica }: Servers) {
    this.host = host
    this.#run = run
    this.#queue = new CallQueue({
      replica,
      clock: run.process,
      requestTimeoutMs: host.world.options.requestTimeoutMs,
      isOrdered: true,
      hasEnded: () => run.runner.isLeaving,
    })
    this.#ended = new Promise((_, reject) => {
      run.onEnd(() => reject(new CommandError(ErrorCode.closed, 'unknown', 'the process has ended')))
    })
    this.#ended.catch(() => {})
  }

  get isOpen(): boolean {
    return !this.#run.process.ended
  }

  async call<Result>({ command, parse }: Call<Result>): Promise<Result> {
    const result = new Promise<Uint8Array>((resolve) => {
      this.#run.process.run(() => resolve(this.#queue.call(encodeGroup([command]))))
    })
    return parse(await Promise.race([result, this.#ended]))
  }
}
