/**
 * Runs the test suite of Redis against one replica of a three-replica cluster, and prints the counts for the table in
 * docs/redis-differences.md. It needs Debian 12 (`apt-get` fetches the suite into `build/`) and `tclsh`, and is not
 * part of CI.
 *
 *     npm run redis-suite -- [--program MAIN.JS] [--replicas N] [--save FILE] [--against FILE] [WORD…]
 *
 * `WORD` selects the files whose name contains it. `--program` tests another build. All files take about 15 minutes,
 * and less with `--replicas 1`. `--save` writes the result of each test, and `--against` exits with 1 if a test that
 * passed in such a file does not pass now.
 */
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { Cli, PROGRAM, withFolder } from '../../support/cli.ts'
import { reservePortRange } from '../../support/ports.ts'

const VERSION = '7.0.15'
const SHA256 = '4b1dc4ee6d622a09fff9c6777191209750fb5e5a725ef78ea012d6eef4c22982'
const SOURCES = 'deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian'
const FOLDER = fileURLToPath(new URL('../../../build/redis-suite', import.meta.url))

const TYPES = ['string', 'incr', 'list', 'list-3', 'set', 'hash', 'zset', 'stream', 'stream-cgroups']
const OTHERS = ['bitops', 'bitfield', 'hyperloglog', 'sort', 'scan', 'expire', 'keyspace', 'multi', 'scripting']
const FILES = [...TYPES.map((name) => `unit/type/${name}`), ...OTHERS.map((name) => `unit/${name}`)]

/**
 * These tests expect commands to be refused above `maxmemory` even if they add no data. They are skipped, because they
 * fail before they restore the limit or end their transaction, and so would make later tests fail.
 */
const SKIPPED = [
  'EXEC with at least one use-memory command should fail',
  'DISCARD should not fail during OOM',
  'allow-oom shebang flag',
  '/^reject script do not cause',
]

const MAX_REPLICAS = 9

/** The suite gives up on a file after this many seconds without a finished test. */
const TIMEOUT_S = 300

/** The names of the tests of one file. A name occurs twice if two tests share it. */
interface Results {
  readonly passed: string[]
  readonly failed: string[]
}

/** Returns the directory of the suite. apt gets its own lists, so that the configuration of the system is unchanged. */
function fetchSuite(): string {
  const suite = join(FOLDER, `redis-${VERSION}`)
  if (existsSync(suite)) return suite
  mkdirSync(join(FOLDER, 'lists/partial'), { recursive: true })
  writeFileSync(join(FOLDER, 'sources.list'), `${SOURCES} bookworm main\n`)
  const settings = [
    `Dir::Etc::SourceList=${FOLDER}/sources.list`,
    'Dir::Etc::SourceParts=-',
    `Dir::State::Lists=${FOLDER}/lists`,
    `Dir::Cache=${FOLDER}`,
  ].flatMap((setting) => ['-o', setting])
  execFileSync('apt-get', [...settings, 'update'], { cwd: FOLDER })
  execFileSync('apt-get', [...settings, 'source', '--download-only', 'redis'], { cwd: FOLDER })
  const archive = join(FOLDER, `redis_${VERSION}.orig.tar.gz`)
  const sum = createHash('sha256').update(readFileSync(archive)).digest('hex')
  if (sum !== SHA256) throw new Error(`invalid checksum of ${archive}: must be ${SHA256}, got ${sum}`)
  execFileSync('tar', ['xf', archive], { cwd: FOLDER })
  // This file runs twice, first with FUNCTION, which is unsupported, and then with EVAL.
  const scripting = join(suite, 'tests/unit/scripting.tcl')
  writeFileSync(scripting, readFileSync(scripting, 'utf8').replace('is_eval {0 1}', 'is_eval {1}'))
  return suite
}

/** Runs one file against a new cluster, and keeps the output of the suite beside it. */
function runFile(suite: string, program: string, replicas: string, file: string): Promise<Results> {
  return withFolder(async (data) => {
    const port = await reservePortRange(3 * MAX_REPLICAS)
    const ports = ['redis', 'client', 'peer'].flatMap((kind, at) => [`--${kind}-port`, `${port + at * MAX_REPLICAS}`])
    const cluster = new Cli(['cluster', '--replicas', replicas, '--data', data, ...ports], {}, [
      process.execPath,
      program,
    ])
    await cluster.says(/^ready/m)
    const target = ['--host', '127.0.0.1', '--port', String(port), '--timeout', String(TIMEOUT_S)]
    const flags = ['--singledb', '--durable', '--ignore-encoding', '--tags', '-needs:debug -slow -large-memory']
    const skipped = SKIPPED.flatMap((name) => ['--skiptest', name])
    const options = { cwd: suite, env: { TERM: 'dumb' } }
    const run = await new Cli([...target, ...flags, ...skipped, '--single', file], options, ['./runtest']).exited()
    const { stdout } = run
    const { stderr } = await cluster.kill('SIGTERM')
    if (!stdout.includes('[ready]')) throw new Error(`failed to start the suite:\n${run.stderr}`)
    writeFileSync(join(FOLDER, `${file.replaceAll('/', '-')}.log`), stdout + stderr)
    if (stdout.includes('[TIMEOUT]')) {
      console.log(`${file}: a test timed out after ${TIMEOUT_S} s, so the counts are incomplete`)
      process.exitCode = 1
    }
    const names = (pattern: RegExp) => [...stdout.matchAll(pattern)].map(([, name]) => name as string)
    return { passed: names(/^\[ok\]: (.*) \(\d+ ms\)$/gm), failed: names(/^\[err\]: (.*?)(?: in tests\/\S+)?$/gm) }
  })
}

/** Returns the tests that passed before, and do not pass now. */
function regressions(before: Results | undefined, now: Results): string[] {
  const passed = [...now.passed]
  return (before?.passed ?? []).filter((name) => {
    const at = passed.indexOf(name)
    if (at >= 0) passed.splice(at, 1)
    return at < 0
  })
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    program: { type: 'string', default: PROGRAM },
    replicas: { type: 'string', default: '3' },
    save: { type: 'string' },
    against: { type: 'string' },
  },
})
const before: Record<string, Results> =
  values.against === undefined ? {} : JSON.parse(readFileSync(values.against, 'utf8'))
const suite = fetchSuite()
const all: Record<string, Results> = {}
for (const file of FILES) {
  if (positionals.length > 0 && !positionals.some((word) => file.includes(word))) continue
  const results = await runFile(suite, values.program, values.replicas, file)
  all[file] = results
  console.log(`${file}: ${results.passed.length} pass, ${results.failed.length} fail`)
  for (const name of regressions(before[file], results)) {
    console.log(`  no longer passes: ${name}`)
    process.exitCode = 1
  }
  if (values.save !== undefined) writeFileSync(values.save, JSON.stringify(all, null, 2))
}
console.log(`The output of each file is in ${FOLDER}.`)
