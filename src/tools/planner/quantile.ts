/** Returns the value above a `share` (0 to 1) of the values: the largest for 1, and NaN if there are none. */
export function quantile(values: readonly number[], share: number): number {
  return Float64Array.from(values).sort()[Math.min(values.length - 1, Math.floor(share * values.length))] ?? Number.NaN
}
