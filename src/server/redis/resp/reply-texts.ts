/** Copies of all bulk strings and doubles in a reply of either version, in their order. Nulls are left out. */
export function textsOf(reply: Uint8Array): Buffer[] {
  const bytes = Buffer.from(reply)
  const texts: Buffer[] = []
  for (let at = 0; at < bytes.length;) {
    const end = bytes.indexOf('\r\n', at)
    if (end < 0) break
    const [kind, rest] = [String.fromCharCode(bytes[at] as number), bytes.subarray(at + 1, end)]
    at = end + 2
    if (kind === ',') texts.push(rest)
    else if (kind === '$' && Number(rest) >= 0) {
      texts.push(bytes.subarray(at, at + Number(rest)))
      at += Number(rest) + 2
    }
  }
  return texts
}
