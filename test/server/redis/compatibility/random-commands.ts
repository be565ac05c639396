import type { Random } from '../../../support/random.ts'

/** Commands on collections, drawn with their edge cases: few keys of all types, few members, and wrong arguments. */

const KEYS = ['h', 'l', 's', 'z', 'x', 'a', 'b', 'c']
/** No string command gets these keys, because it would see the cardinality that only Redis caches in them. */
const HYPERLOGLOGS = ['p', 'q', 'r']
export const MEMBERS = ['a', 'b', 'c', 'd', 'e', 'foo', '', '1', '-1', '10', 'a b', 'é']
const NUMBERS = ['0', '1', '2', '3', '-1', '-2', '5', '10', '-10', '100', '1.5', 'x', '', '9223372036854775807']
const SCORES = ['0', '1', '2', '3', '-1', '1.5', '2.25', 'inf', '-inf', '+inf', '1e3', 'x', '(1', 'nan']
const LEX = ['-', '+', '[a', '(a', '[c', '(c', '[foo', 'a']
const IDS = ['0-1', '1-0', '1-1', '2-0', '2-1', '2-2', '3', '3-1']
const ODD_IDS = ['0-0', 'x', '7-*', '-', '+', '$', '>', '(1-1', '9-9']

type Draw = (random: Random) => string | readonly string[]

function drawn(random: Random, parts: readonly (Draw | string)[]): string[] {
  return parts.flatMap((part) => (typeof part === 'string' ? part : part(random)))
}

const key: Draw = (random) => random.pick(KEYS)
/** Mostly of the type that the command is for. */
const of =
  (usual: string): Draw =>
  (random) =>
    random.chance(0.7) ? usual : random.pick(KEYS)
const member: Draw = (random) => random.pick(MEMBERS)
const number: Draw = (random) => random.pick(NUMBERS)
const small: Draw = (random) => random.pick(random.chance(0.9) ? ['0', '1', '2', '3', '-1', '-2'] : NUMBERS)
const score: Draw = (random) => random.pick(random.chance(0.9) ? SCORES.slice(0, 10) : SCORES)
const lex: Draw = (random) => random.pick(LEX)
const id: Draw = (random) => random.pick(random.chance(0.95) ? IDS : ODD_IDS)
const some =
  (...draws: readonly Draw[]): Draw =>
  (random) =>
    Array.from({ length: 1 + random.below(4) }, () => draws.flatMap((draw) => draw(random))).flat()
const maybe =
  (...parts: readonly (Draw | string)[]): Draw =>
  (random) =>
    random.chance(0.3) ? drawn(random, parts) : []
const one =
  (...choices: readonly (Draw | string)[]): Draw =>
  (random) =>
    drawn(random, [random.pick(choices)])
const all =
  (...parts: readonly (Draw | string)[]): Draw =>
  (random) =>
    drawn(random, parts)
/** A number of keys, and these. */
const keys =
  (usual: string): Draw =>
  (random) => {
    const found = Array.from({ length: 1 + random.below(3) }, () => of(usual)(random) as string)
    return [random.chance(0.95) ? String(found.length) : (number(random) as string), ...found]
  }

const limit = maybe('LIMIT', small, small)
const combined = [maybe('WEIGHTS', score, score), maybe('AGGREGATE', one('SUM', 'MIN', 'MAX', 'x'))]

const [h, l, s, z, x] = ['h', 'l', 's', 'z', 'x'].map(of) as [Draw, Draw, Draw, Draw, Draw]

const e = one('e')
const fields: Draw = (random) => {
  const found = some(member)(random)
  return ['FIELDS', random.chance(0.97) ? String(found.length) : '9', ...found]
}
const way = maybe(one('KEEPREF', 'DELREF', 'DELREF', 'ACKED', 'ACKED', 'x'))
const ids: Draw = (random) => {
  const found = some(id)(random)
  return ['IDS', random.chance(0.97) ? String(found.length) : '9', ...found]
}
const type = one('u1', 'i5', 'u8', 'i64', 'u63', 'i16', 'u64')
const bits = one(
  all('GET', type, small),
  all('SET', type, small, number),
  all('INCRBY', type, one('#1', '3', '0'), number),
  all('OVERFLOW', one('WRAP', 'SAT', 'FAIL')),
)

// A TTL either has passed already or outlasts the test, so no result depends on when a server removes expired data.
const ttl = one('5000000', '7000000', '7000000', '0', '-1')
const atSeconds = one('66666666666', '55555555555', '5')
const atMs = one('66666666666666', '55555555555555', '5')
const expiry = one(all('EX', ttl), all('PX', ttl), all('EXAT', atSeconds), all('PXAT', atMs))
const onlyIf = maybe(one('NX', 'XX', 'GT', 'LT'))

const string = one('a', 'b', 'c', key)
const hyperLogLog = one(...HYPERLOGLOGS)
const mostlyHyperLogLog = one(hyperLogLog, hyperLogLog, hyperLogLog, key)
const pairs: Draw = (random) => {
  const found = some(string, member)(random)
  return [random.chance(0.9) ? String(found.length / 2) : random.pick(NUMBERS), ...found]
}
const setTtl = maybe(one(expiry, 'KEEPTTL'), maybe(one(expiry, 'KEEPTTL')))
const group = one('g', 'g', 'k')
const consumer = one('u', 'v')
const idle = one('0', '0', '0', '500000', '-1')
const entriesRead = maybe('ENTRIESREAD', small)
const trim = one(all('MAXLEN', maybe('='), small), all('MINID', maybe('='), id))

const COMMANDS: { readonly [name: string]: readonly (Draw | string)[] } = {
  hset: [h, some(member, member)],
  hmset: [h, some(member, member)],
  hsetnx: [h, member, member],
  hget: [h, member],
  hmget: [h, some(member)],
  hgetall: [h],
  hkeys: [h],
  hvals: [h],
  hdel: [h, some(member)],
  hexists: [h, member],
  hlen: [h],
  hstrlen: [h, member],
  hincrby: [h, member, number],
  hincrbyfloat: [h, member, one('0', '1.5', '-2', 'x')],
  hexpire: [h, ttl, onlyIf, fields],
  hpexpire: [h, ttl, onlyIf, fields, maybe(one('NX', 'XX', 'y'))],
  hexpireat: [h, atSeconds, onlyIf, fields],
  hpexpireat: [h, atMs, onlyIf, fields],
  httl: [h, fields],
  hpttl: [h, fields],
  hexpiretime: [h, fields],
  hpexpiretime: [h, fields],
  hpersist: [h, fields],
  hgetdel: [h, fields],
  hgetex: [h, maybe('PERSIST'), maybe(expiry), fields, maybe(one('PERSIST', 'EX'))],
  hsetex: [
    h,
    maybe(one('FNX', 'FXX')),
    maybe(one(expiry, 'KEEPTTL')),
    one(all('FIELDS', '1', member, member), all('FIELDS', '2', member, member, member, member)),
    maybe(one('FXX', 'y', expiry)),
  ],
  lpush: [l, some(member)],
  rpush: [l, some(member)],
  lpushx: [l, some(member)],
  rpushx: [l, some(member)],
  lpop: [l, maybe(small)],
  rpop: [l, maybe(small)],
  llen: [l],
  lindex: [l, small],
  lset: [l, one('0', '1', '-1', '7', 'x'), member],
  linsert: [l, one('BEFORE', 'AFTER', 'x'), member, member],
  lrange: [l, small, small],
  ltrim: [l, small, small],
  lrem: [l, small, member],
  lpos: [l, member, maybe('RANK', small), maybe('COUNT', small), maybe('MAXLEN', small)],
  lmove: [l, l, one('LEFT', 'RIGHT'), one('LEFT', 'RIGHT', 'x')],
  rpoplpush: [l, l],
  lmpop: [keys('l'), one('LEFT', 'RIGHT'), maybe('COUNT', small)],
  sadd: [s, some(member)],
  srem: [s, some(member)],
  scard: [s],
  sismember: [s, member],
  smismember: [s, some(member)],
  smembers: [s],
  smove: [s, s, member],
  sinter: [some(s)],
  sunion: [some(s)],
  sdiff: [some(s)],
  sinterstore: [key, some(s)],
  sunionstore: [key, some(s)],
  sdiffstore: [key, some(s)],
  sintercard: [keys('s'), maybe('LIMIT', small)],
  zadd: [z, maybe(one('NX', 'XX')), maybe(one('GT', 'LT')), maybe('CH'), maybe('INCR'), some(score, member)],
  // Members have an order of their own only where all have the same score.
  'zadd e': [some(one('0'), member)],
  zremrangebylex: [e, lex, lex],
  zincrby: [z, score, member],
  zrem: [z, some(member)],
  zcard: [z],
  zscore: [z, member],
  zmscore: [z, some(member)],
  zrank: [z, member, maybe('WITHSCORE')],
  zrevrank: [z, member],
  zcount: [z, score, score],
  zlexcount: [e, lex, lex],
  zrange: [z, small, small, maybe('REV'), maybe('WITHSCORES')],
  zrangebyscore: [z, score, score, maybe('WITHSCORES'), limit],
  zrevrangebyscore: [z, score, score, maybe('WITHSCORES'), limit],
  zrangebylex: [e, lex, lex, limit],
  zrevrangebylex: [e, lex, lex, limit],
  zrevrange: [z, small, small, maybe('WITHSCORES')],
  zrangestore: [key, z, small, small],
  zremrangebyrank: [z, small, small],
  zremrangebyscore: [z, score, score],
  zpopmin: [z, maybe(small)],
  zpopmax: [z, maybe(small)],
  zmpop: [keys('z'), one('MIN', 'MAX'), maybe('COUNT', small)],
  zunion: [keys('z'), ...combined, maybe('WITHSCORES')],
  zinter: [keys('z'), ...combined, maybe('WITHSCORES')],
  zdiff: [keys('z'), maybe('WITHSCORES')],
  zunionstore: [key, keys('z'), ...combined],
  zinterstore: [key, keys('z'), ...combined],
  zdiffstore: [key, keys('z')],
  zintercard: [keys('z'), maybe('LIMIT', small)],
  xadd: [x, maybe('NOMKSTREAM'), way, maybe(trim), way, id, some(member, member)],
  // Most IDs that are drawn are refused as too small, so these keep the stream growing.
  'xadd x': [maybe(maybe(way), trim), one('1-*', '2-*', '2-*', '2-*', '3-*'), member, member],
  'xadd x 2-*': [member, member],
  xlen: [x],
  xrange: [x, one('-', id, '(1-1'), one('+', id, '(3'), maybe('COUNT', small)],
  xrevrange: [x, one('+', id), one('-', id), maybe('COUNT', small)],
  xdel: [x, some(id)],
  xdelex: [x, way, ids, way],
  xackdel: [x, group, way, ids],
  xtrim: [x, way, trim, way],
  xsetid: [x, id, maybe('ENTRIESADDED', one('0', '1', '3', '10', '-1', 'x')), maybe('MAXDELETEDID', id)],
  xread: [maybe('COUNT', small), 'STREAMS', x, one('0', '$', '+', id)],
  'xgroup create': [x, group, one('0', '$', id), maybe('MKSTREAM'), entriesRead],
  'xgroup create x g': [one('0', '$'), 'MKSTREAM'],
  'xgroup destroy': [x, one('k')],
  'xgroup createconsumer': [x, group, consumer],
  'xgroup delconsumer': [x, group, consumer],
  'xgroup setid': [x, group, one('0', '$', id), entriesRead],
  xreadgroup: ['GROUP', group, consumer, maybe('COUNT', small), maybe('NOACK'), 'STREAMS', x, one('>', '0', id)],
  'xreadgroup GROUP g': [consumer, maybe('COUNT', '1'), 'STREAMS', one(all('x', '>'), all('x', x, '>', one('>', '0')))],
  xack: [x, group, some(id)],
  xpending: [x, group, maybe(maybe('IDLE', idle), one('-', id), one('+', id), small, maybe(consumer))],
  xclaim: [
    x,
    group,
    consumer,
    idle,
    some(id),
    maybe(one(all('IDLE', one('900000', '-5', 'x')), all('TIME', one('1000', '-1', '66666666666666', 'x')))),
    maybe('RETRYCOUNT', one('0', '3', '-1', 'x')),
    maybe('FORCE'),
    maybe('JUSTID'),
    maybe(maybe('LASTID', id)),
  ],
  xautoclaim: [x, group, consumer, idle, one('0', id), maybe('COUNT', small), maybe('JUSTID')],
  'xinfo groups': [x],
  'xinfo consumers': [x, group],
  'xinfo stream': [x, maybe('FULL', maybe('COUNT', small))],
  bitop: [one('AND', 'OR', 'XOR', 'NOT', 'ONE', 'DIFF', 'x'), key, some(one('a', 'b', 'c'))],
  bitfield: [one('a', 'b', 'c'), some(bits)],
  sort: [one('l', 's', 'z', 'h'), maybe('DESC'), limit, maybe(one('ALPHA', 'ASC')), maybe('GET', one('#', 'w_*'))],
  'sort z': [one('BY'), one('w_*'), maybe('DESC'), limit],
  'sort l': [one('BY'), one('w_*'), maybe('DESC'), limit, maybe('STORE', key)],
  'set w_a': [number],
  'set w_1': [number],
  get: [key],
  strlen: [key],
  append: [key, member],
  set: [string, member, maybe(one('NX', 'XX')), maybe('GET'), setTtl],
  // With few values, the condition often holds.
  'set a': [one('', '1'), maybe(maybe(one('NX', 'XX'))), 'IFEQ', one('', '1', member), maybe('GET'), setTtl],
  setnx: [string, member],
  setex: [string, ttl, member],
  getset: [string, member],
  getdel: [string],
  getex: [string, maybe(one(all('PX', '7000000'), all('PXAT', atMs), 'PERSIST'))],
  mset: [some(string, member)],
  msetex: [pairs, maybe(one('NX', 'XX')), setTtl, maybe(maybe(one('NX', 'GET', all('IFEQ', member))))],
  setrange: [string, one('0', '1', '3', '-1'), member],
  setbit: [string, one('0', '1', '9', '30'), one('0', '1')],
  incrby: [string, number],
  incrbyfloat: [string, one('0', '1.5', '-2')],
  pfadd: [hyperLogLog, maybe(some(number)), maybe(some(member))],
  pfcount: [some(mostlyHyperLogLog)],
  pfmerge: [hyperLogLog, maybe(some(mostlyHyperLogLog))],
  'pexpire p': [ttl],
  type: [key],
  del: [key],
  exists: [key],
  rename: [key, key],
  renamenx: [key, key],
  copy: [key, key, maybe('REPLACE')],
  expire: [key, ttl, onlyIf],
  pexpire: [key, ttl, onlyIf],
  expireat: [key, atSeconds, onlyIf],
  pexpireat: [key, atMs, onlyIf],
  'pexpire h': ['7000000'],
  'pexpire l': ['7000000'],
  'pexpire s': ['7000000'],
  'pexpire z': ['7000000'],
  'pexpire x': ['7000000'],
  ttl: [key],
  pttl: [key],
  persist: [key],
}

/** The digests of frozen formats depend on the default mix, so later commands appear only in a {@link randomMix}. */
const LATER: typeof COMMANDS = {
  'set b': [one('', '1'), maybe(maybe(one('NX', 'XX'))), 'IFNE', one('', '1', member), maybe('GET'), setTtl],
  'delex a': [maybe(one('IFEQ', 'IFNE'), one('', '1', member))],
  delex: [key, maybe(one('IFEQ', 'IFNE'), one('', '1', member))],
  unlink: [some(key)],
  move: [key, one('0', '1', '2')],
  flushdb: [],
  flushall: [],
  psetex: [string, ttl, member],
  msetnx: [some(string, member)],
  incr: [string],
  decr: [string],
  decrby: [string, number],
  'getex a': [one(all('EX', '7000000'), all('EXAT', atSeconds))],
  // The members that are popped are random, unless they are none or all.
  spop: [s, one('0', '100')],
  blpop: [some(l), '0'],
  brpop: [some(l), '0'],
  blmove: [l, l, one('LEFT', 'RIGHT'), one('LEFT', 'RIGHT'), '0'],
  brpoplpush: [l, l, '0'],
  blmpop: ['0', keys('l'), one('LEFT', 'RIGHT'), maybe('COUNT', small)],
  bzpopmin: [some(z), '0'],
  bzpopmax: [some(z), '0'],
  bzmpop: ['0', keys('z'), one('MIN', 'MAX'), maybe('COUNT', small)],
}

const ALL = { ...COMMANDS, ...LATER }
const NAMES = Object.keys(COMMANDS)
export const ALL_NAMES = Object.keys(ALL)
const ON_ANY_KEY = /^(del|delex|unlink|move|rename|renamenx|copy|p?expire(at)?|persist)$/
const STREAMS = /^(x|pexpire x)/
/** Streams have the most state, so they get most runs. */
const FAMILIES = [
  /^(h|pexpire h)/,
  /^(l|rp|b[lr]|sort l|pexpire l)/,
  /^(s(?!et|ort|tr)|pexpire s)/,
  /^(b?z|sort z|pexpire z)/,
  /^(p?set|get|delex|bit|incr|decr|append|mset|strlen)/,
  /^(pf|pexpire p|setnx|lpush$)/,
  /^/,
  STREAMS,
  STREAMS,
  STREAMS,
]

/**
 * Draws the commands for one run of a test: most of those for one type, and some that work on any key. A few commands
 * that keep meeting each other reach states that a mix of all commands almost never does.
 */
export function randomMix(random: Random): string[] {
  const family = random.pick(FAMILIES)
  return ALL_NAMES.filter((name) => random.chance(family.test(name) ? 0.8 : ON_ANY_KEY.test(name) ? 0.4 : 0.01))
}

/** @param mix the result of {@link randomMix}; by default the commands of format 14 */
export function randomCommand(random: Random, mix: readonly string[] = NAMES): string[] {
  const name = random.pick(mix)
  const args = drawn(random, ALL[name] ?? [])
  if (random.chance(0.01)) args.pop()
  return [...name.split(' '), ...args]
}

/**
 * Whether the command is a float increment whose sum Redis may round, while the store adds decimals exactly
 * (docs/redis-differences.md). The increments above are multiples of 0.5, but other commands can leave any number in
 * the key.
 *
 * @param ask returns the reply to a read, in RESP2
 */
export function mayRound(command: readonly string[], ask: (read: readonly string[]) => Buffer): boolean {
  const [name, key = '', field = ''] = command
  if (name !== 'incrbyfloat' && name !== 'hincrbyfloat') return false
  const reply = ask(name === 'incrbyfloat' ? ['get', key] : ['hget', key, field])
  const [, value = ''] = reply.toString('latin1').split('\r\n')
  return /^-?[\d.]+(e-?\d+)?$/.test(value) && !/^-?\d{1,15}(\.5)?$/.test(value)
}

/** The arguments of a command that may be keys. */
export function keysIn(command: readonly string[]): string[] {
  const names = [...KEYS, ...HYPERLOGLOGS, 'e']
  return [...new Set(command.filter((arg) => names.includes(arg) || arg.startsWith('w_')))]
}

/** Replies without an order: sorted before they are compared. Of pairs, each is one. */
export const UNORDERED: { readonly [name: string]: 1 | 2 } = {
  hgetall: 2,
  hkeys: 1,
  hvals: 1,
  smembers: 1,
  sinter: 1,
  sunion: 1,
  sdiff: 1,
  spop: 1,
}
