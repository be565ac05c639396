import { renameSync, rmSync, writeFileSync } from 'node:fs'
import { connect as connectTcp } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import { connect } from '../../../src/client/index.ts'
import type { Status } from '../../../src/consensus/node/base/requests.ts'
import { runCli, withFolder } from '../../support/cli.ts'
import { sideBySide } from '../../support/side-by-side.ts'
import { LiveCluster, until } from '../../system/live/cluster.ts'

const test = sideBySide('the rotation of the cluster secret')

const [OLD, NEW] = ['the-old-secret', 'the-new-secret']

function getStatus(cluster: LiveCluster, id: number, secret: string): Promise<Response> {
  return fetch(`${cluster.url(id)}/status`, { headers: { authorization: `Bearer ${secret}` } })
}

/** Returns whether replica 0 accepts a secret over HTTP, from the client library, and at the Redis port. */
async function accepts(cluster: LiveCluster, secret: string): Promise<boolean[]> {
  const client = await connect(cluster.url(0), { secret, learn: false }).catch(({ code }) =>
    assert.is(code, 'unauthorized'),
  )
  await client?.close()
  const redis = connectTcp(cluster.redisPort(0), '127.0.0.1')
  redis.write(`AUTH ${secret}\r\nQUIT\r\n`)
  return [(await getStatus(cluster, 0, secret)).ok, client !== undefined, (await text(redis)).startsWith('+OK')]
}

test('members that are one step apart link, all ports follow the file, and an invalid file changes nothing', () =>
  withFolder(async (folder) => {
    const path = (id: number) => join(folder, `secret-${id}`)
    const write = (id: number, contents: string | Buffer) => {
      writeFileSync(join(folder, 'next'), contents)
      renameSync(join(folder, 'next'), path(id))
    }
    write(0, `${OLD}\n`)
    write(1, `${OLD}\r\n${NEW}\r\n`)
    const before = (_: string, id: number) => ['env', `EPAXOS_SECRET_FILE=${path(id)}`]
    await LiveCluster.use({ replicas: 2, before, flags: ['--drain-timeout-ms', '0'] }, async (cluster) => {
      const status = async () => (await runCli(['status', '--url', cluster.url(0), '--secret-file', path(1)])).stdout
      const reloads = (id: number, expected: string) => {
        cluster.signal(id, 'SIGHUP')
        return until(expected, async () => {
          const { secrets, warnings } = (await (await getStatus(cluster, id, NEW)).json()) as Status
          return new RegExp(`^${expected}$`).test(`${secrets};${warnings?.filter((one) => /secret/.test(one))}`)
        })
      }
      const [, old, next] = /^0 {2}secrets: (\w{6})\n1 {2}secrets: \1 (\w{6})$/m.exec(await status()) as string[]
      assert.equal(await accepts(cluster, NEW), [false, false, false])

      write(0, `${NEW}\n${OLD}`)
      await reloads(0, `${next},${old};`)
      for (const secret of [OLD, NEW]) assert.equal(await accepts(cluster, secret), [true, true, true])
      await cluster.stop(1)
      assert.match(await status(), /^1 {2}secrets: unknown$/m)
      cluster.start(1)
      await cluster.allReady()

      for (const id of [0, 1]) write(id, NEW)
      for (const id of [0, 1]) await reloads(id, `${next};`)
      assert.match(await status(), `secrets of all members: ${next}\n`)
      for (const [contents, why] of [
        ['', 'line 1: the secret is empty'],
        [`${OLD}\nshort`, 'at least 8 bytes long'],
        [`\n${OLD}\n`, 'line 1: the secret is empty'],
        [`# a long comment\n${OLD}`, 'cannot have comments'],
        [Buffer.alloc(9, 0xff), 'not UTF-8'],
      ] as const) {
        write(0, contents)
        await reloads(0, `${next};failed to reload the secret file.*${why}`)
      }
      rmSync(path(0))
      await reloads(0, `${next};.*ENOENT.*`)
      assert.equal(await accepts(cluster, OLD), [false, false, false])
      write(0, NEW)
      await reloads(0, `${next};`)

      await cluster.stop(1)
      write(1, `${OLD}\n${NEW}`)
      cluster.start(1)
      const reason = () => fetch(`${cluster.url(1)}/readyz`).then((response) => response.text(), String)
      await until('a peer with the removed secret is refused', async () => /secret mismatch/.test(await reason()))
    })
  }))

test('the secret file may be a pipe, which can be read only once', () => {
  const before = () => ['bash', '-c', `exec "$@" --secret-file <(echo ${OLD})`, 'bash']
  return LiveCluster.use({ replicas: 1, before, flags: ['--durability', 'memory'] }, async (cluster) => {
    cluster.signal(0, 'SIGHUP')
    assert.equal(await accepts(cluster, OLD), [true, true, true])
    assert.not.match(await (await getStatus(cluster, 0, OLD)).text(), /failed to reload/)
  })
})

test.run()
