import type { KeyPage } from '../key-page.ts'
import { Refusal } from './stream.ts'

/** Longer values are truncated and read-only. */
const MAX_CHARACTERS = 100_000

/** The number of bytes shown of a binary value. */
const MAX_BYTES = 512

/** What a key held at one time, as the dialog presents it. */
export interface Version {
  readonly etag: string
  /** The value as a text area holds it, with `\n` for each line ending. */
  readonly text: string
  readonly lineEnd: string
  readonly isEditable: boolean
  readonly isCollection: boolean
  /** What the user should know about the text; empty for nothing. */
  readonly notice: string
}

const PLAIN: Version = { etag: '', text: '', lineEnd: '\n', isEditable: true, isCollection: false, notice: '' }

export const ABSENT: Version = { ...PLAIN }

/** @param get requests the value of a string; rejects like `ask` */
export async function versionOf(page: KeyPage, get: () => Promise<Response>): Promise<Version> {
  if (page.type !== 'string') return { ...PLAIN, etag: page.etag, isEditable: false, isCollection: true }
  try {
    const response = await get()
    // A proxy may mark the ETag as weak, or remove it. That of the page is at worst older, which causes a conflict.
    const etag = response.headers.get('ETag')?.replace(/^W\//, '') ?? page.etag
    return stringVersion(etag, new Uint8Array(await response.arrayBuffer()))
  } catch (error) {
    if (!(error instanceof Refusal && error.code === 'too_large')) throw error
    return {
      ...PLAIN,
      etag: page.etag,
      isEditable: false,
      notice: 'The value is too large for HTTP: use a Redis client.',
    }
  }
}

function stringVersion(etag: string, bytes: Uint8Array): Version {
  const fixed = (shown: string, why: string): Version => {
    const notice = `${why} Use epaxos get and epaxos put to read and write it.`
    return { ...PLAIN, etag, text: normalized(shown), isEditable: false, notice }
  }
  let value: string
  try {
    value = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes)
  } catch {
    const shown = Array.from(bytes.subarray(0, MAX_BYTES), (byte) => byte.toString(16).padStart(2, '0')).join(' ')
    return fixed(shown, `Binary value, ${bytes.length} bytes.`)
  }
  if (value.length > MAX_CHARACTERS) {
    return fixed(value.slice(0, MAX_CHARACTERS), `Showing the start of ${bytes.length} bytes.`)
  }
  const [text, lineEnd] = [normalized(value), value.includes('\r\n') ? '\r\n' : '\n']
  // Saving must not alter characters that the user cannot see.
  if (text.replaceAll('\n', lineEnd) === value) return { ...PLAIN, etag, text, lineEnd }
  return fixed(value, 'The value contains characters that a browser would alter.')
}

function normalized(text: string): string {
  return text.replaceAll(/\r\n?/g, '\n')
}
