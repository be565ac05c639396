export function reachableFrom(paths: readonly string[]): Set<string>
