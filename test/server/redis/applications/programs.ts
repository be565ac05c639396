import { readdirSync } from 'node:fs'
import { parse } from 'node:path'
import * as assert from 'uvu/assert'
import { Cli } from '../../../support/cli.ts'
import { canRun } from '../../../support/requirements.ts'
import { until } from '../../../support/until.ts'
import type { LiveCluster } from '../../../system/live/cluster.ts'
import { Client } from '../compatibility/conversation.ts'

interface Language {
  readonly interpreter: string
  readonly requirements: readonly string[]
}

/** The languages of the applications, by file extension. */
const LANGUAGES: Readonly<Record<string, Language>> = {
  '.mjs': { interpreter: process.execPath, requirements: ['packages of test/server/redis/applications'] },
  '.py': { interpreter: '/usr/bin/python3', requirements: ['Python applications'] },
  '.rb': { interpreter: 'ruby', requirements: ['Ruby applications'] },
  '.php': { interpreter: 'php', requirements: ['PHP applications'] },
}

/** The modules that the applications of a directory share. */
const SHARED = ['jobs', 'steps', 'usual']

/** Returns the language of an application's file. */
export function languageOf(file: string): Language {
  return LANGUAGES[parse(file).ext] as Language
}

/**
 * Returns the file names of the applications in a directory that are selected and can run; those that cannot are
 * reported as skipped. `EPAXOS_APPLICATIONS` is a regular expression for the names, and the campaign selects all.
 *
 * @param byDefault the names that are selected without the variable
 */
export function applicationsIn(folder: string, byDefault = /\.mjs$/): string[] {
  return readdirSync(folder)
    .filter((file) => parse(file).ext in LANGUAGES && !SHARED.includes(parse(file).name))
    .filter((file) => file.match(process.env.EPAXOS_APPLICATIONS ?? byDefault))
    .filter((file) => canRun(file, ...languageOf(file).requirements))
}

/** Runs an application, which must succeed in time and leave stderr empty. Returns the lines that it printed. */
export async function runApplication(path: string, args: readonly string[], timeoutMs: number): Promise<string[]> {
  const cli = new Cli([path, ...args], {}, [languageOf(path).interpreter])
  await until(() => cli.ended, `${path} to end`, timeoutMs).catch(() => cli.kill())
  const { code, stdout, stderr } = await cli.exited()
  const end = code === null ? `did not exit within ${timeoutMs} ms` : `exited with ${code}`
  assert.ok(code === 0 && stderr === '', `${parse(path).base} ${args.join(' ')} ${end}:\n${stdout}${stderr}`)
  return stdout.trim().split('\n')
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
