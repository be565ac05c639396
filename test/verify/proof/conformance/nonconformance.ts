/** A recorded run of the code is not a run of its model. The message names the seed, the step and the rule. */
export class Nonconformance extends Error {
  override readonly name = 'Nonconformance'
}
