import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Cli, killAllCli, runCli, withFolder } from '../../support/cli.ts'
import { reservePortRange } from '../../support/ports.ts'
import { until } from '../../support/until.ts'
import { some } from '../../support/volumes.ts'

const test = suite('TLS on the command line')

test.after(killAllCli)

test('`certs` makes what is missing, for its owner only, and overwrites nothing', () =>
  withFolder(async (folder) => {
    const file = (name: string) => join(folder, 'certs', name)
    const make = (...args: string[]) => runCli(['certs', join(folder, 'certs'), ...args])
    assert.is((await make('a', 'db-1.example.org,10.0.0.1')).code, 0)
    const names = ['ca', 'a', 'db-1.example.org']
    for (const name of names) assert.is(statSync(file(`${name}.key`)).mode & 0o777, 0o600)
    const contents = () =>
      names.flatMap((name) => [`${name}.key`, `${name}.crt`]).map((name) => readFileSync(file(name)))
    const before = contents()

    const { code, stdout } = await make('a', 'b')
    assert.is(code, 0)
    assert.match(stdout, /^kept .*ca\.crt .*\nkept .*a\.crt .*\ncreated .*b\.crt /)
    assert.equal(contents(), before)

    rmSync(file('a.crt'))
    const half = await make('a')
    assert.is(half.code, 1)
    assert.match(half.stderr, /a\.key exists without .*a\.crt/)
    const invalid = ['', 'a b', '-a', '*.example.org', '../a', 'ca', 'a,', 'http://a']
    for (const wrong of some('invalid names of certificates', invalid, 2)) {
      assert.is((await make(...(wrong.startsWith('-') ? ['--', wrong] : [wrong]))).code, 2, wrong)
    }
  }))

test('a cluster with TLS serves every command, and reads its certificate again at SIGHUP', () =>
  withFolder(async (folder) => {
    const certs = join(folder, 'certs')
    const file = (name: string) => join(certs, name)
    assert.is((await runCli(['certs', certs, '127.0.0.1'])).code, 0)
    const port = await reservePortRange(9)
    const env = { EPAXOS_TLS_CA: file('ca.crt'), EPAXOS_URL: `https://127.0.0.1:${port}` }
    const flags = {
      data: join(folder, 'data'),
      'client-port': port,
      'peer-port': port + 3,
      'redis-port': port + 6,
      'tls-cert': file('127.0.0.1.crt'),
      'tls-key': file('127.0.0.1.key'),
      'log-level': 'info',
    }
    const line = Object.entries(flags).flatMap(([name, value]) => [`--${name}`, String(value)])
    const cluster = new Cli(['cluster', ...line], { env })
    const [, pid] = await cluster.says(/^replica 0 {2}pid (\d+) {2}https:[\s\S]*^ready/m)
    const epaxos = async (...args: string[]) => {
      const { code, stdout, stderr } = await runCli(args, { env })
      assert.is(code, 0, stderr)
      return stdout
    }
    await epaxos('put', 'greeting', 'hello')
    assert.is(await epaxos('get', 'greeting'), 'hello\n')
    assert.is(await epaxos('keys'), 'greeting\n')
    assert.is(await epaxos('lock', 'job', '--', 'echo', 'done'), 'done\n')
    const outsider = await runCli(['get', 'greeting', '--url', env.EPAXOS_URL])
    assert.is(outsider.code, 4)
    assert.match(outsider.stderr, /not signed by a trusted CA \(set --tls-ca/)
    assert.match(await epaxos('members'), /https:.* yes\n.*https:.* yes\n.*https:.* yes\n/)
    assert.not.match(await epaxos('status'), /down|warning/)
    assert.match(await epaxos('backup', join(folder, 'backup')), /digest/)

    const hangUp = async (pattern: RegExp) => {
      process.kill(Number(pid), 'SIGHUP')
      await until(() => pattern.test(cluster.stderr), String(pattern))
    }
    for (const name of ['127.0.0.1.crt', '127.0.0.1.key']) rmSync(file(name))
    await epaxos('certs', certs, '127.0.0.1', '--days', '7')
    await hangUp(/SIGHUP: certificate reloaded/)
    writeFileSync(file('127.0.0.1.crt'), 'no certificate')
    await hangUp(/SIGHUP: failed to reload the certificate; keeping the old one: .* is not in PEM format/)
    assert.is(await epaxos('get', 'greeting'), 'hello\n')
    assert.not.match(cluster.stderr, /disconnected from peer/)

    // Another machine joins, with a certificate of its own.
    const host = '127.0.0.9'
    await epaxos('certs', certs, host)
    const own = ['--tls-cert', file(`${host}.crt`), '--tls-key', file(`${host}.key`)]
    const where = ['--join', `${host}:${port}`, '--client', `${host}:${port + 1}`, '--data', join(folder, 'joined')]
    const learner = new Cli(['replica', ...where, ...own], { env: { EPAXOS_TLS_CA: env.EPAXOS_TLS_CA } })
    await until(() => /"started"/.test(learner.stderr) || learner.ended, 'the start')
    assert.match(await epaxos('members', 'add', `${host}:${port}`), /epoch 1/)
    await until(() => /"ready"/.test(learner.stderr) || learner.ended, 'the new member')
    assert.is(await epaxos('get', 'greeting', '--url', `https://${host}:${port + 1}`), 'hello\n')
    assert.is((await learner.kill('SIGTERM')).code, 0)
    assert.is((await cluster.kill('SIGTERM')).code, 0)
  }))

test('TLS that is only half set up is an error, never a port without it', () =>
  withFolder(async (folder) => {
    assert.is((await runCli(['certs', folder, 'a', '127.0.0.1'])).code, 0)
    const port = await reservePortRange(2)
    const start = (...more: string[]) => {
      const where = ['--peers', `127.0.0.1:${port}`, '--client', `127.0.0.1:${port + 1}`, '--durability', 'memory']
      return runCli(['replica', '--id', '0', ...where, ...more])
    }
    const files = (name: string) => {
      const [cert, key] = [join(folder, `${name}.crt`), join(folder, `${name}.key`)]
      return ['--tls-cert', cert, '--tls-key', key, '--tls-ca', join(folder, 'ca.crt')]
    }
    const own = files('127.0.0.1')
    for (const [args, why] of [
      [own.slice(0, 4), /must be given together/],
      [own.slice(4), /must be given together/],
      [[...own, '--advertise', 'http://127.0.0.1:7001'], /https/],
      [[...own.slice(0, 4), '--tls-ca', join(folder, 'none')], /ENOENT/],
      [[...own.slice(0, 2), ...files('a').slice(2)], /failed to load the certificate and key/],
    ] as const) {
      const { code, stderr } = await start(...args)
      assert.is(code, 2)
      assert.match(stderr, why)
    }
    const plain = await runCli(['get', 'k', '--url', `http://127.0.0.1:${port}`, ...own.slice(4)])
    assert.is(plain.code, 2)
    assert.match(plain.stderr, /https:/)
  }))

test.run()
