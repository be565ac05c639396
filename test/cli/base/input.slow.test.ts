import { createPrivateKey } from 'node:crypto'
import { existsSync, readdirSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { keyText } from '../../../src/cli/migrate/keys.ts'
import { connect } from '../../../src/client/index.ts'
import { KeyValueStore } from '../../../src/embedded/key-value-store.ts'
import { type RedisServer, serveRedis } from '../../../src/server/redis/index.ts'
import { regionTable } from '../../../src/tools/planner/regions.ts'
import { Cli, type CliOptions, type CliResult, PROGRAM, runCli, withFolder } from '../../support/cli.ts'
import { TestCa } from '../../support/clusters/certificates.ts'
import { Replicas } from '../../support/clusters/replicas.ts'
import { freePorts } from '../../support/ports.ts'
import { rejects } from '../../support/throws.ts'
import { until } from '../../support/until.ts'

const test = suite('input as people type it')
const BOM = '\uFEFF'
const SECRET = 'sesame7/#?%,x'
const TABLE = '{"regions": ["a", "b", "c"], "roundTripMs": [[1, 40, 90], [40, 1, 50], [90, 50, 1]]}'
let replicas: Replicas
let redis: RedisServer
/** An address at which nothing listens. */
let nowhere: string

test.before(async () => {
  replicas = await Replicas.open({ count: 1, durability: 'fsync', secret: SECRET, machine: () => new KeyValueStore() })
  redis = await serveRedis(replicas.replica(0), { host: '127.0.0.1', port: 0, secret: SECRET })
  nowhere = `127.0.0.1:${(await freePorts(1))[0]}`
})
test.after(async () => {
  await replicas.close()
  await redis.close()
})

/** Runs a line of a shell in the folder, with the URL and the secret of the replica. */
function shell(cwd: string, line: string): Promise<CliResult> {
  const script = `epaxos() { '${process.execPath}' '${PROGRAM}' "$@"; }; ${line}`
  return new Cli(['-c', script], { cwd, env: { EPAXOS_URL: replicas.url(0), EPAXOS_SECRET: SECRET } }, ['sh']).exited()
}

async function succeeds(running: Promise<CliResult>, output = /^/): Promise<void> {
  const { code, stdout, stderr } = await running
  assert.is(code, 0, stderr)
  assert.match(stdout, output)
}

async function refused(running: Promise<CliResult>, message: RegExp): Promise<void> {
  const { code, stderr } = await running
  assert.match(stderr, message)
  assert.not.match(stderr, 'sesame7')
  assert.is(code, 2)
}

/** Starts the only replica of a cluster, and resolves once it has started or failed. */
async function replica(args: string[], options: CliOptions, host = '127.0.0.1', end = '') {
  const [peer, port] = await freePorts(2)
  const addresses = ['--peers', `${host}:${peer}${end}`, '--client', `${host}:${port}${end}`]
  const cli = new Cli(['replica', '--id', '0', ...addresses, ...args], options)
  await until(() => cli.ended || cli.stderr.includes('"started"'), 'the start')
  return { cli, port, ended: () => cli.kill('SIGTERM') }
}

test('no error prints a password', async () => {
  await withFolder(async (cwd) => {
    const configs = ['{"secret": sesame7}', `{"secret": 'sesame7'}`, 'sesame7', '{"secret": "sesame7",}']
    for (const config of configs) {
      writeFileSync(join(cwd, 'config'), config)
      await refused(shell(cwd, 'epaxos status --config config'), /config is not valid JSON/)
    }
    const lines = {
      [`status --url http://ann:sesame7@${nowhere}`]: /--user.*EPAXOS_SECRET/,
      [`status --url http://ann:sesame7,http://x@${nowhere}`]: /--user.*EPAXOS_SECRET/,
      [`status --url http://${nowhere},${nowhere}`]: /each URL of a list needs its scheme/,
      '--version sesame7': /too many arguments/,
      [`lock l --url http://ann:sesame7,x@${nowhere} -- true`]: /--user/,
      [`status --url ${nowhere}/?password=sesame7`]: /invalid URL/,
      [`bench --tls-ca ca --url http://ann:sesame7@${nowhere}`]: /https/,
      'status --secret=sesame7': /unknown option '--secret=…'/,
      'status -psesame7': /unknown option '-p…'/,
      "status '--password sesame7'": /unknown option '--password…'/,
      '--password=sesame7 status': /unknown option/,
      'status --user --password=sesame7': /--user requires a value/,
      'users add ann sesame7': /too many arguments/,
      [`redis://:sesame7@${nowhere}`]: /unknown command/,
      [`members add ann:sesame7@${nowhere}`]: /invalid address/,
    }
    for (const [line, message] of Object.entries(lines)) await refused(shell(cwd, `epaxos ${line}`), message)
    for (const flag of ['--advertise', '--allowed-origins']) {
      await refused((await replica(['--data', 'd', flag, `http://ann:sesame7@${nowhere}`], { cwd })).ended(), /invalid/)
    }
  })
  for (const url of [`redis://:sesame7@${nowhere}`, `ws://ann:sesame7/x@${nowhere}`, `${nowhere}/?secret=sesame7`]) {
    await rejects(connect(url), ['configuration', /^(?!.*sesame7)invalid replica URL/])
  }
  await rejects(connect(replicas.url(0), 'sesame7' as never), ['configuration', /got a string$/])
})

test('a BOM in a config, regions, secret or password file, or in a JSON body, is ignored', async () => {
  await withFolder(async (cwd) => {
    const files = { config: '{"json": true}', table: TABLE, secret: `${SECRET}\r\n`, password: 'open sesame\r\n' }
    for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), BOM + text)
    await succeeds(shell(cwd, 'epaxos status --config config --secret-file secret'), /^\[/)
    await succeeds(shell(cwd, 'epaxos plan --regions table'))
    await succeeds(shell(cwd, 'epaxos users add ann --roles admin --password-file password'))
    await succeeds(shell(cwd, "EPAXOS_SECRET='open sesame' epaxos keys --user ann"))
  })
  const headers = { authorization: `Bearer ${SECRET}` }
  const body = `${BOM}{"then": [{"put": "marked", "value": "${BOM}v"}]}`
  assert.is((await fetch(`${replicas.url(0)}/transaction`, { method: 'POST', headers, body })).status, 200)
  assert.match(await (await fetch(`${replicas.url(0)}/keys?prefix=marked&values=true`, { headers })).text(), `${BOM}v`)
})

test('a BOM in the files of TLS is ignored, and an encrypted key is named as the cause', async () => {
  await withFolder(async (cwd) => {
    const tls = await (await TestCa.make()).sign(['127.0.0.1'])
    for (const [name, text] of Object.entries({ ...tls, secret: SECRET })) writeFileSync(join(cwd, name), BOM + text)
    const args = '--data d --tls-cert cert --tls-key key --tls-ca ca --secret-file secret'.split(' ')
    const { port, cli, ended } = await replica(args, { cwd })
    assert.not.ok(cli.ended, cli.stderr)
    const url = `https://127.0.0.1:${port}`
    await succeeds(shell(cwd, `epaxos status --url ${url} --tls-ca - < ca`))
    await until(
      async () => (await shell(cwd, `epaxos status --check --url ${url} --tls-ca ca`)).code === 0,
      'readiness',
    )
    for (const ca of [join(cwd, 'ca'), BOM + tls.ca])
      await (await connect(url, { secret: SECRET, tls: { ca } })).close()
    await ended()
    await succeeds(shell(cwd, `epaxos certs own a && printf '${BOM}' | cat - own/ca.key > k && mv k own/ca.key`))
    await succeeds(shell(cwd, "epaxos certs own 'b, c '"), /created/)
    for (const type of ['pkcs8', 'sec1'] as const) {
      const key = createPrivateKey(tls.key).export({ type, format: 'pem', cipher: 'aes-128-cbc', passphrase: 'word' })
      for (const name of ['key', 'own/ca.key']) writeFileSync(join(cwd, name), key)
      await refused((await replica(args, { cwd })).ended(), /key is encrypted.*openssl pkey/)
      assert.match((await shell(cwd, 'epaxos certs own d')).stderr, /key is encrypted/)
      await rejects(connect(url, { tls: { ...tls, key: String(key) } }), ['configuration', /key is encrypted/])
    }
  })
})

test('a password with whitespace at an end is refused', async () => {
  await withFolder(async (cwd) => {
    for (const password of ['sesame7 \n', ' sesame7', 'sesame7\t\r\n', 'sesame7\u00a0']) {
      writeFileSync(join(cwd, 'password'), password)
      const adding = shell(cwd, 'epaxos users add bob --roles admin --password-file password')
      await refused(adding, /password starts or ends with whitespace/)
    }
  })
})

test('spaces and a CR around an address, a URL or an element of a list are ignored, and so is case', async () => {
  await withFolder(async (cwd) => {
    const args = ['--data', 'd', '--allowed-origins', 'http://a.example, http://LOCALHOST:1\r']
    const { port, cli } = await replica([...args, '--advertise', `http://${nowhere} \r`], { cwd }, 'LOCALHOST', ' \r')
    assert.not.ok(cli.ended, cli.stderr)
    assert.is(cli.logs.find(({ msg }) => msg === 'started')?.client, `http://${nowhere}`)
    for (const url of [`http://127.0.0.1:${port}\r`, ` HTTP://LOCALHOST:${port}/ , http://${nowhere} `]) {
      await succeeds(runCli(['status', '--url', url]))
    }
    await succeeds(runCli(['plan', 'aws', '--sites', 'us-east-1, us-west-1 ,eu-west-1\r']))
    await refused(runCli(['plan', 'aws', '--sites', 'us-east-1, ']), /empty element/)
  })
})

test('blank lines at the end of a secret file are no secrets', () =>
  withFolder(async (cwd) => {
    writeFileSync(join(cwd, 'secret'), `${SECRET}\r\nthe-next-secret\r\n\r\n \t\n\n`)
    const { port, cli } = await replica(['--data', 'd', '--secret-file', 'secret'], { cwd })
    assert.not.ok(cli.ended, cli.stderr)
    await succeeds(runCli(['status', '--url', `http://127.0.0.1:${port}`, '--secret-file', 'secret'], { cwd }))
  }))

test('a missing secret file is reported with its flag or variable', () =>
  withFolder(async (cwd) => {
    for (const [args, env, message] of [
      [['--secret-file', 'sesame7'], {}, /--secret-file: .*no such file/],
      [['--follower-secret-file', 'sesame7'], {}, /--follower-secret-file: .*no such file/],
      [[], { EPAXOS_SECRET_FILE: 'sesame7' }, /EPAXOS_SECRET_FILE: .*no such file/],
    ] as const) {
      await refused((await replica(['--data', 'd', ...args], { cwd, env })).cli.exited(), message)
    }
  }))

test('a master name is one word, also without a Redis port', () =>
  withFolder(async (cwd) => {
    for (const name of ['a\nb', 'jobs\r', 'a\u0085b', 'a b']) {
      writeFileSync(join(cwd, 'config'), JSON.stringify({ redisMasterName: name }))
      const { ended } = await replica(['--data', 'd', '--config', 'config'], { cwd })
      await refused(ended(), /redisMasterName\\" in config must be one word/)
    }
  }))

test('an extra comma in a list of URLs is named as the cause', async () => {
  const url = replicas.url(0)
  for (const EPAXOS_URL of [`${url},`, `${url},${url}, `, `${url},,${url}`, `,${url}`]) {
    await refused(runCli(['status'], { env: { EPAXOS_URL } }), /EPAXOS_URL has an empty element: .*extra comma/)
  }
})

test('an IPv6 address without brackets is named as the cause', async () => {
  const lines = ['members add ::1:7100', 'status --url http://::1:7001', 'import redis://:sesame7@::1:6379 --check']
  await withFolder(async (cwd) => {
    for (const line of lines) await refused(shell(cwd, `epaxos ${line}`), /IPv6 address needs brackets/)
  })
  await rejects(connect('ws://::1:7001'), ['configuration', /IPv6 address needs brackets/])
})

test('a data directory that a shell would have read differently is refused, unless it has data', async () => {
  await withFolder(async (cwd) => {
    const causes = {
      '"d"': /quote/,
      "'d'": /quote/,
      'd\r': /carriage return/,
      'd ': /whitespace/,
      '~/d': /only a shell/,
      '$HOME/d': /only a shell/,
    }
    for (const [EPAXOS_DATA, cause] of Object.entries(causes)) {
      await refused((await replica([], { cwd, env: { EPAXOS_DATA } })).ended(), cause)
    }
    await refused(shell(cwd, "EPAXOS_DATA='~/d' epaxos restore b --id 0 --replicas 1"), /EPAXOS_DATA.*only a shell/)
    const [client, peer] = await freePorts(2)
    const cluster = `cluster --replicas 1 --client-port ${client} --peer-port ${peer} --redis-port 0`.split(' ')
    const local = new Cli([...cluster, '--data', 'd '], { cwd })
    await until(() => local.ended || local.stdout.includes('ready'), 'the cluster')
    await refused(local.kill('SIGTERM'), /--data.*whitespace/)
    assert.equal(readdirSync(cwd), [])
    await succeeds((await replica(['--data', 'd'], { cwd })).ended())
    renameSync(join(cwd, 'd'), join(cwd, 'd\r'))
    await succeeds((await replica([], { cwd, env: { EPAXOS_DATA: 'd\r' } })).ended())
  })
})

test('a pair of regions that was not measured is refused, and names compare as people read them', () =>
  withFolder(async (cwd) => {
    const plan = (table: string, ...flags: string[]) => {
      writeFileSync(join(cwd, 'table.json'), table)
      return runCli(['plan', '--regions', 'table.json', ...flags], { cwd })
    }
    await refused(plan(TABLE.replaceAll('90', '0')), /a to c is 0 in both directions/)
    await succeeds(plan(TABLE.replace('"a"', '" Sa\u0303o Paulo "'), '--clients', 'S\u00e3o Paulo'), /S\u00e3o Paulo/)
  }))

test('spaces separate URLs, and where the shell has split them, the message says what to do', () =>
  withFolder(async (cwd) => {
    const [dead, live] = [`http://${nowhere}`, replicas.url(0)]
    await succeeds(shell(cwd, `epaxos keys --url '${dead} ${live}'`))
    await refused(shell(cwd, `epaxos replica --follow ${dead} ${live}`), /too many arguments.*commas between addresses/)
    await refused(shell(cwd, `epaxos replica --follow ${dead}, ${live}`), /empty element: .*a space after one/)
    writeFileSync(join(cwd, 'config.json'), JSON.stringify({ follow: [], client: nowhere }))
    await refused(shell(cwd, 'epaxos replica --config config.json'), /follow\S+ in config.json is empty/)
  }))

test('an empty listing says that nothing has its prefix, and what was probably meant', () =>
  withFolder(async (cwd) => {
    for (const [line, message] of [
      ['timers list', "timers: no timer starts with 'list'; to list all, omit PREFIX"],
      ['timers failed', "timers: no timer starts with 'failed'; did you mean --failed?"],
      ['timers retry', "timers: no timer starts with 'retry'; did you mean --retry?"],
      [
        "timers 'r/*' --failed",
        "timers: no failed timer starts with 'r/*'; PREFIX is not a pattern: did you mean 'r/'?",
      ],
      ["keys 'k*'", "keys: no key starts with 'k*'; PREFIX is not a pattern: did you mean 'k'?"],
      ["keys '*'", "keys: no key starts with '*'; to list all, omit PREFIX"],
      ['keys absent', "keys: no key starts with 'absent'"],
      ['timers --failed', ''],
    ]) {
      const { code, stdout, stderr } = await shell(cwd, `epaxos ${line}`)
      assert.equal([code, stdout, stderr], [0, '', message && `epaxos: ${message}\n`], line)
    }
    const { stdout, stderr } = await shell(cwd, "epaxos put 'k*' v && epaxos keys 'k*' && epaxos del 'k*'")
    assert.equal([stdout, stderr], ['k*\n', ''])
  }))

test('a file of Redis, and a device instead of a file, are refused with what to use instead', () =>
  withFolder(async (cwd) => {
    const restore = (file: string) => `epaxos restore ${file} --data data --id 0 --replicas 1`
    for (const start of ['REDIS0012', 'VALKEY080', '*2\r\n$6\r\nSELECT\r\n']) {
      writeFileSync(join(cwd, 'dump.rdb'), start.padEnd(100))
      assert.match((await shell(cwd, restore('dump.rdb'))).stderr, /is a file of Redis: .*`epaxos import`/)
    }
    assert.match((await shell(cwd, `echo | ${restore('/dev/stdin')}`)).stderr, 'to read a pipe, pass - instead')
    for (const path of ['/dev/stdout', '/dev/fd/1 > out'])
      await refused(shell(cwd, `epaxos backup ${path}`), /to write to standard output, pass - instead/)
  }))

test('the variable of a flag that decides what one call does is refused, and the job of a lock does not start', () =>
  withFolder(async (cwd) => {
    await refused(shell(cwd, 'EPAXOS_TTL=30s epaxos lock l -- touch ran'), /--ttl .*unset EPAXOS_TTL/)
    assert.not(existsSync(join(cwd, 'ran')))
    await refused(shell(cwd, 'EPAXOS_DELETE=false epaxos timers'), /--delete .*unset EPAXOS_DELETE/)
    await succeeds(shell(cwd, 'EPAXOS_TTL=30s EPAXOS_FORCE=true EPAXOS_ID=1 EPAXOS_VALUES=true epaxos keys'))
  }))

test('a zero in a table of regions is a missing measurement', () => {
  const read = (...roundTripMs: number[][]) => regionTable({ regions: ['a', 'b'], roundTripMs }).roundTripMs.join(';')
  assert.is(read([0, 40], [0, 0]), '0,40;40,0')
  assert.is(read([1, 0], [40, 1]), '1,40;40,1')
  assert.is(read([1, 30], [50, 1]), '1,40;40,1')
})

test('- is standard input wherever a file is read', async () => {
  await withFolder(async (cwd) => {
    await succeeds(shell(cwd, 'epaxos backup - | gzip > b.gz'))
    await succeeds(shell(cwd, 'gunzip < b.gz | TMPDIR=. epaxos restore - --data d --id 0 --replicas 1'), /restored/)
    assert.equal(readdirSync(cwd), ['b.gz', 'd'])
    await succeeds(shell(cwd, 'gunzip < b.gz | epaxos inspect -'), /digest/)
    assert.match((await shell(cwd, 'gunzip < b.gz | head -c 99 | epaxos inspect -')).stderr, /truncated/)
    assert.match((await shell(cwd, 'epaxos inspect -')).stderr, /standard input is not a backup: it is empty/)
    await succeeds(shell(cwd, 'printf v | epaxos put k --file - && epaxos get k'), /^v\n$/)
    await succeeds(shell(cwd, `echo '${SECRET}' | epaxos lock l --secret-file - -- true`))
    await succeeds(shell(cwd, `echo '{"json": true}' | epaxos status --config -`), /^\[/)
    await succeeds(shell(cwd, `echo '${TABLE}' | epaxos plan --regions -`))
    await succeeds(shell(cwd, 'echo password | epaxos users add eve --roles admin --password-file -'))
    await refused(shell(cwd, 'epaxos put k --file - --secret-file -'), /both read standard input/)
    await refused(shell(cwd, 'epaxos restore - --from-survivor d'), /--from-survivor/)
    const [client, peer] = await freePorts(2)
    const cluster = `cluster --replicas 1 --client-port ${client} --peer-port ${peer} --redis-port 0`
    await refused(shell(cwd, `echo '${SECRET}' | epaxos ${cluster} --secret-file -`), /standard input/)
    assert.not.ok(existsSync(join(cwd, '-')))
  })
})

test('a Redis URL says what to encode, and a lone name in it is the password', async () => {
  const check = (login: string) => runCli(['import', `redis://${login}@127.0.0.1:${redis.port}\r`, '--check'])
  for (const password of ['sesame7/x', 'sesame7#', 'sesame7?', 'sesame7%', 'sesame7%ab']) {
    await refused(check(`:${password}`), /percent-encode.*%2F/)
  }
  for (const user of ['', ':', 'default:'])
    assert.match((await check(user + encodeURIComponent(SECRET))).stdout, /^keys/)
})

test('a key that import reports has no control characters', () => {
  assert.is(keyText(0, Buffer.from('\x1b\x7f\x9b\u2028')), String.raw`database 0: "\u001b\u007f\u009b\u2028"`)
})

test('a history without operations is not called linearizable', async () => {
  await withFolder(async (folder) => {
    const program = [process.execPath, '--import', './scripts/typescript.mjs', 'test/system/chaos/check-history.ts']
    const path = join(folder, 'history')
    for (const text of ['', '\n', `${BOM}\r\n`]) {
      writeFileSync(path, text)
      await refused(new Cli([path], {}, program).exited(), /no operations/)
    }
    await refused(new Cli([], {}, program).exited(), /usage/)
  })
})

test.run()
