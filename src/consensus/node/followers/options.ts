import { hostname } from 'node:os'
import { EpaxosError, ErrorCode } from '../../../core/base/errors.ts'
import { isUrlList, shown, shownAddress } from '../../base/input.ts'
import { assertNames } from '../../execution/arguments.ts'
import type { TlsFiles } from '../../tls/credentials.ts'
import type { SecretFile, Secrets } from '../../tls/secrets.ts'
import { isLoopback } from '../base/addresses.ts'

/** The options of a replica that concern followers (docs/followers.md). */
export interface FollowOptions {
  /**
   * Makes this replica a follower: it serves reads and does not vote. These are the client URLs of one or more members,
   * the nearest first. It replaces `id`, `peers`, `join` and `data`, and needs the `Replica` of `epaxos`.
   */
  readonly follow?: readonly string[]
  /**
   * The secret with which followers read the whole state, and can do nothing else; at least 8 bytes, and not the
   * cluster secret. Members accept it on their client ports, and a follower presents it.
   */
  readonly followerSecret?: Uint8Array | string | SecretFile
  /** The CAs by which a follower verifies the members: PEM text or a path. Default: `tls.ca`, or else the system's. */
  readonly followCa?: string
  /** The user as which a follower forwards the calls of this process. By default, they present `secret`, if any. */
  readonly followLogin?: { readonly user: string; readonly password: string }
}

/** The validated options of a follower. */
export interface FollowSettings {
  readonly urls: readonly string[]
  readonly secret: Secrets
  readonly ca: string | null
  readonly login: NonNullable<FollowOptions['followLogin']> | null
  /** The name under which the members list this follower in their status. */
  readonly name: string
  /** Whether a member is reached through TLS. */
  readonly usesTls: boolean
}

interface OtherOptions {
  readonly tls?: TlsFiles | false
  readonly advertise?: string
  readonly ordered?: boolean
}

const ONLY_FOR_MEMBERS = ['id', 'peers', 'join', 'listen', 'data']

/** Returns null for a member. Throws an `EpaxosError` with code `configuration`. */
export function followSettings(options: FollowOptions & OtherOptions, secret: Secrets): FollowSettings | null {
  const { follow: urls, followCa, followLogin: login = null, tls, advertise } = options
  if (urls === undefined) {
    if (followCa !== undefined || login !== null) throw invalid('followCa or followLogin: only a follower has them')
    return null
  }
  if (!Array.isArray(urls) || urls.length === 0) throw invalid('follow: must be an array of one or more URLs')
  const other = Object.entries(options).find(([name, value]) => ONLY_FOR_MEMBERS.includes(name) && value !== undefined)
  if (other !== undefined) throw invalid(`option ${other[0]}: a follower has no id, no peers and no data directory`)
  if (options.ordered === true) throw invalid('option ordered: on a follower, use connect(replica) for ordered calls')
  if (followCa !== undefined && typeof followCa !== 'string') throw invalid('followCa: must be PEM text or a path')
  if (login !== null) {
    assertNames('followLogin', login, ['user', 'password'], ErrorCode.configuration)
    if (typeof login.user !== 'string' || typeof login.password !== 'string')
      throw invalid('followLogin: user and password must be strings')
  }
  const usesTls = urls.map((url) => isSecure(url, tls === false)).includes(true)
  const own = urls.find((url) => placeOf(url) === placeOf(advertise))
  if (own !== undefined) throw invalid(`follow URL: must be that of a member, not of this follower, got ${shown(own)}`)
  const ca = followCa ?? (tls ? tls.ca : null)
  return { urls: [...urls], secret, ca, login: login && { ...login }, name: nameOf(advertise), usesTls }
}

/** A loopback URL gets the host name added, because followers on different hosts may have the same one. */
function nameOf(advertise = ''): string {
  const url = URL.parse(advertise)
  return url !== null && isOnLoopback(url) ? `${advertise} on ${hostname()}` : advertise || hostname()
}

/** Normalises a URL to its host, port and path prefix, so that two URLs of one client port compare equal. */
function placeOf(text = ''): string | undefined {
  const url = URL.parse(text)
  return url?.host.replace(/^localhost\b/, '127.0.0.1').concat(url.pathname.replace(/(\/client)?\/?$/, ''))
}

function isOnLoopback(url: URL): boolean {
  return isLoopback(url.hostname.replace(/^\[|\]$/g, ''))
}

function isSecure(text: string, waivesTls: boolean): boolean {
  const [url, got] = [URL.parse(text), shownAddress(String(text))]
  if (isUrlList(text)) throw invalid(`follow URL: must be one URL; in --follow, a comma separates them, got ${got}`)
  if (url === null || !/^(http|ws)s?:$/.test(url.protocol))
    throw invalid(`follow URL: must be like https://host:7001, got ${got}`)
  if (url.protocol.endsWith('s:')) return true
  if (waivesTls || isOnLoopback(url)) return false
  throw invalid(`follow URL: must be https://… beyond loopback, or else pass --no-tls (tls: false), got ${got}`)
}

function invalid(what: string): EpaxosError {
  return new EpaxosError(ErrorCode.configuration, `invalid ${what}`)
}
