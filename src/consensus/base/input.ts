import { EpaxosError, ErrorCode } from '../../core/base/errors.ts'

/**
 * Formats a rejected value for an error, with quotes if a part of it would be invisible. A URL with a login or a query
 * is left out entirely: where the URL is invalid, there is no telling where its password ends.
 */
export function shown(value: string): string {
  if (/@|\/.*[?#]/s.test(value)) return 'a value with @, ? or # (not shown: it may contain a password)'
  return /^[!-~]+$/.test(value) ? value : JSON.stringify(value)
}

/** Like {@link shown}, for an address or a URL. It points out missing brackets. */
export function shownAddress(text: string): string {
  const isBare = /(^|\/\/|@)[\da-f]*:[\da-f]*:[\da-f:.]*(\/|$)/i.test(text)
  return `${shown(text)}${isBare ? '; an IPv6 address needs brackets, as in [::1]:7000' : ''}`
}

/** The message for an option that is no number, such as `'5000'` or a `Temporal.Duration`. It names the type. */
export function notANumber(name: string, value: unknown): string {
  const tag = (value as { readonly [Symbol.toStringTag]?: string } | null)?.[Symbol.toStringTag]
  const type = value === null ? 'null' : typeof value === 'object' ? (tag ?? 'object') : typeof value
  return `invalid ${name}: must be a number${name.endsWith('Ms') ? ' of milliseconds' : ''}, got ${type}`
}

/** Throws an `EpaxosError` with this code unless the value is a number. */
export function assertNumber(name: string, value: unknown, code: ErrorCode = ErrorCode.badCommand): void {
  if (typeof value !== 'number') throw new EpaxosError(code, notANumber(name, value))
}

/** Whether a text that should be one URL is a list, which may parse as a URL with an odd path or host. */
export function isUrlList(text: string): boolean {
  // A password may contain any of the separators, and a path or a query may too, except before a scheme.
  return /\S[\s,;]+\w+:\/\/|,\s*$|^[^/]*(\/\/[^/?#]*)?,/.test(String(text).replace(/\/\/[^/]*@/, '//'))
}

/** Returns a private key in PEM. Throws an `EpaxosError` with code `configuration` if it needs a passphrase. */
export function unencrypted(key: string): string {
  if (!/(-----BEGIN |Proc-Type: 4,)ENCRYPTED/.test(key)) return key
  throw new EpaxosError(ErrorCode.configuration, 'the key is encrypted: decrypt it with openssl pkey -in KEY -out NEW')
}
