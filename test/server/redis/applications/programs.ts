import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { LiveCluster } from '../../../live/cluster.ts'
import { Client } from '../conversation.ts'

const FOLDER = import.meta.dirname
const PYTHON = 'import django_redis, rq, celery, channels_redis'
const PHP = `
  foreach (['Queue', 'Redis', 'Events'] as $part) require "Illuminate/$part/autoload.php";
  exit(extension_loaded('redis') && class_exists('Predis\\Client') ? 0 : 1);`

/** The interpreters for the applications in this directory, by file extension; null if not installed. */
export const programs: Readonly<Record<string, string | null>> = {
  '.mjs': isInstalled() ? nodeFrom22() : null,
  '.py': found('python3-django-redis, -rq, -celery and -channels-redis', '/usr/bin/python3', '-c', PYTHON),
  '.rb': found('ruby-sidekiq', 'ruby', '-e', 'require "sidekiq"'),
  '.php': found('php-redis, php-illuminate-queue, -redis and -events, and php-nrk-predis', 'php', '-r', PHP),
}

function succeeds(file: string, ...args: string[]): boolean {
  try {
    execFileSync(file, args, { stdio: 'ignore', timeout: 20_000 })
    return true
  } catch {
    return false
  }
}

function found(pack: string, file: string, ...args: string[]): string | null {
  if (succeeds(file, ...args)) return file
  console.log(`Debian's package ${pack} is missing: what needs it is not tried`)
  return null
}

/**
 * Installs the packages of this directory if there is a registry. Two versions of one library are installed side by
 * side.
 */
function isInstalled(): boolean {
  // npm writes this file when all others are there.
  if (existsSync(join(FOLDER, 'node_modules/.package-lock.json'))) return true
  const flags = ['--legacy-peer-deps', '--ignore-scripts', '--no-audit', '--no-fund', '--fetch-retries=1']
  const options = { cwd: FOLDER, encoding: 'utf8', stdio: 'pipe', timeout: 120_000 } as const
  try {
    execFileSync('npm', ['ci', ...flags], options)
    return true
  } catch (error) {
    const [why] = /(?<=npm error ).*/.exec(String(error)) ?? ['it took too long']
    console.log(`applications in JavaScript are not tried, because npm cannot install them: ${why}`)
    return false
  }
}

/** Some of the packages need it. */
function nodeFrom22(): string | null {
  if (Number.parseInt(process.versions.node, 10) >= 22) return process.execPath
  try {
    return execFileSync(join(FOLDER, '../../../../.ci/node-path'), ['22'], { encoding: 'utf8', stdio: 'pipe' }).trim()
  } catch {
    console.log('applications in JavaScript need Node 22, which is not here: see test/README.md')
    return null
  }
}

/** The number of clients of each running replica, not counting those that only made Sentinel queries. */
export function clientsOf(cluster: LiveCluster): Promise<number[]> {
  return Promise.all(
    cluster.ids.map(async (id) => {
      if (!cluster.isRunning(id)) return 0
      const client = new Client(cluster.redisPort(id))
      const clients = await client.ask('client list')
      client.close()
      const own = clients.split('\\x0a').filter((line) => line.endsWith(`replica=${id}`))
      return own.filter((line) => /cmd=(?!sentinel|client)/.test(line)).length
    }),
  )
}

/** Kills the replica that most clients work with, and returns its id. */
export async function killTheirs(cluster: LiveCluster): Promise<number> {
  const clients = await clientsOf(cluster)
  const id = clients.indexOf(Math.max(...clients))
  await cluster.stop(id)
  return id
}
