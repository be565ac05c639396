const BYTE_UNITS = ['KiB', 'MiB', 'GiB', 'TiB']

/** Formats a size: `17 bytes`, `1.5 MiB`. */
export function bytesText(bytes: number): string {
  if (bytes < 1024) return countText(bytes, 'byte', 'bytes')
  const power = Math.min(Math.floor(Math.log2(bytes) / 10), BYTE_UNITS.length)
  return `${Number((bytes / 1024 ** power).toFixed(1))} ${BYTE_UNITS[power - 1]}`
}

/** Formats a count with its noun: `1 entry`, `2,000 entries`. */
export function countText(count: number, singular: string, plural: string): string {
  return `${count.toLocaleString('en')} ${count === 1 ? singular : plural}`
}
