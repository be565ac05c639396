import type { InstanceId } from '../../../core/engine/engine.ts'
import type { InstanceReport, KeyCoverage } from '../../trace/events.ts'
import type { Instances } from '../base/requests.ts'
import { InstanceObservers } from '../member/instance-observers.ts'
import type { Recorder } from '../member/recorder.ts'

/** Gives front ends access to the instances of the current epoch. */
export class CurrentInstances extends InstanceObservers implements Instances {
  readonly #recorder: () => Recorder | null

  /** @param recorder returns the recorder of the current member, or null if there is none */
  constructor(recorder: () => Recorder | null) {
    super()
    this.#recorder = recorder
  }

  account(row: number, slot: number): InstanceReport | null {
    return this.#recorder()?.account(row, slot) ?? null
  }

  touching(key: Uint8Array, max: number): readonly InstanceId[] {
    return this.#recorder()?.touching(key, max) ?? []
  }

  get reach(): KeyCoverage {
    return this.#recorder()?.reach ?? { lastMs: 0, isTruncated: false }
  }
}
