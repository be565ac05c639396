import { ResultOutcome } from '../../../store/command-results.ts'
import { failed } from '../errors.ts'
import type { Plan } from '../plan.ts'

/** Replies with the integer that the store returned in ASCII, or with the error. */
export const writeNumber: Plan['reply'] = (out, [result]) => {
  if (result?.outcome === ResultOutcome.done) out.integer(Buffer.from(result.value).toString('latin1'))
  else out.error(failed(result?.outcome ?? ResultOutcome.invalid))
}
