import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ConnectOptions } from '../../../src/client/index.ts'
import type { RedisOptions, ReplicaOptions, ServeOptions, StateMachine } from '../../../src/index.ts'
import { RULES, targetOf } from '../../../src/server/http/request.ts'

const test = suite('the tables of the pages')

const ROOT = join(import.meta.dirname, '../../..')

/** The rows of the table that follows these words; a cell is the code that it begins with, or else its text. */
function tableAfter(page: string, words: string): string[][] {
  const text = readFileSync(join(ROOT, page), 'utf8')
  const [, table = ''] = text.slice(text.indexOf(words)).split(/\n\n(?=\|)/)
  const [, , ...rows] = (table.split('\n\n')[0] as string).trim().split('\n')
  return rows.map((row) =>
    row
      .split(/(?<!\\)\|/)
      .slice(1, -1)
      .map((cell) => /^ `([^`]+)`/.exec(cell)?.[1] ?? cell.trim()),
  )
}

/** All members of each type; the compiler rejects an incomplete list. */
const MEMBERS = {
  'The options of `Replica.open': {
    machine: 0,
    id: 0,
    peers: 0,
    join: 0,
    listen: 0,
    data: 0,
    bootstrap: 0,
    exitIfRefused: 0,
    cluster: 0,
    durability: 0,
    journal: 0,
    engine: 0,
    server: 0,
    secret: 0,
    tls: 0,
    requestTimeoutMs: 0,
    maxCommandWorkMs: 0,
    workCredit: 0,
    maxCommandMemoryBytes: 0,
    maxReplyBytes: 0,
    sessionTtlMs: 0,
    backlogLimitBytes: 0,
    availableMemoryBytes: 0,
    memoryLimitBytes: 0,
    checkpointIntervalBytes: 0,
    checkpointBytesPerSecond: 0,
    upgradeAfterMs: 0,
    forwarding: 0,
    ordered: 0,
    advertise: 0,
    logger: 0,
    onFailure: 0,
  } satisfies Record<keyof ReplicaOptions, 0>,
  'The options of `connect': {
    session: 0,
    firstRequest: 0,
    learn: 0,
    requestTimeoutMs: 0,
    secret: 0,
    tls: 0,
    user: 0,
    password: 0,
    clusterId: 0,
    openTimeoutMs: 0,
    silenceMs: 0,
  } satisfies Record<keyof ConnectOptions, 0>,
  'The options of `serveClients': {
    host: 0,
    port: 0,
    secret: 0,
    allowedOrigins: 0,
    openPaths: 0,
    maxConnections: 0,
    logger: 0,
    isPrepared: 0,
    shards: 0,
  } satisfies Record<keyof ServeOptions, 0>,
  'The options of `serveRedis': {
    host: 0,
    port: 0,
    advertise: 0,
    masterName: 0,
    singleMaster: 0,
    shards: 0,
    secret: 0,
    maxConnections: 0,
    logger: 0,
  } satisfies Record<keyof RedisOptions, 0>,
  'A command is a range': {
    footprint: 0,
    apply: 0,
    snapshot: 0,
    restore: 0,
    versioning: 0,
    incremental: 0,
    releasing: 0,
    checksums: 0,
    sizes: 0,
    timestamps: 0,
    watches: 0,
    lifecycle: 0,
    keyspace: 0,
  } satisfies Record<keyof StateMachine, 0>,
}

test('the docs list every option, and every member of a state machine', () => {
  const documents = ['docs/embed.md', 'docs/client.md', 'docs/state-machines.md']
  for (const [words, members] of Object.entries(MEMBERS)) {
    const document = documents.find((path) => readFileSync(join(ROOT, path), 'utf8').includes(words))
    assert.ok(document, words)
    const listed = tableAfter(document, words).map(([name = '']) => name.replace(/\(.*/, ''))
    assert.equal(listed.sort(), Object.keys(members).sort(), words)
  }
})

test('http.md lists every path with its methods, as the routes have them', () => {
  const listed: Record<string, string[]> = {}
  for (const [method = '', path = ''] of tableAfter('docs/http.md', '## All paths')) {
    const { name } = targetOf(method.toLowerCase(), path)
    listed[name] = [...(listed[name] ?? []), method.toLowerCase()]
  }
  const withoutHead = Object.entries(RULES).map(([name, { methods }]) => [
    name,
    methods.filter((one) => one !== 'head'),
  ])
  assert.equal(listed, Object.fromEntries(withoutHead))
  const headless = Object.entries(RULES).filter(
    ([, { methods }]) => methods.includes('get') && !methods.includes('head'),
  )
  assert.equal(
    headless.map(([name]) => name),
    ['watch', 'events', 'backup'],
  )
})

test('SECURITY.md says of each package why it is here', () => {
  const { dependencies, peerDependencies, devDependencies } = JSON.parse(
    readFileSync(join(ROOT, 'package.json'), 'utf8'),
  ) as Record<string, Record<string, string>>
  const listed = (words: string) => tableAfter('SECURITY.md', words).map(([name]) => name)
  assert.equal(listed('## What is installed').sort(), Object.keys({ ...dependencies, ...peerDependencies }).sort())
  assert.equal(listed('A clone has these').sort(), Object.keys(devDependencies ?? {}).sort())
})

test.run()
