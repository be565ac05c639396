/** Splits `HOST:PORT` as Redis replies show it: an IPv6 host has no brackets. */
export function partsOf(address: string): readonly [host: string, port: string] {
  const at = address.lastIndexOf(':')
  return [address.slice(0, at).replace(/^\[|\]$/g, ''), address.slice(at + 1)]
}
