import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { STOP_GRACE_MS } from '../../src/cli/base/stop.ts'
import { VERSION } from '../../src/consensus/base/version.ts'
import { cannotListen } from '../../src/consensus/transport/links.ts'
import { ReplicaExit, replicaExit } from '../../src/server/outcomes.ts'
import { withFolder } from '../support/cli.ts'
import { requiring } from '../support/requirements.ts'
import { suite } from '../support/suite.ts'
import { rejects, throws } from '../support/throws.ts'
import { commandsOfUnit, settingsOf } from './command-lines.ts'
import {
  at,
  container,
  documentsOf,
  image,
  manifest,
  pathOf,
  queries,
  textOf,
  variablesIn,
  variablesOf,
  type Yaml,
} from './files.ts'

const test = suite('the files of deploy/')

const MACHINE = { STATE_DIRECTORY: '/var/lib/epaxos', CREDENTIALS_DIRECTORY: '/run/credentials/epaxos.service' }

test('epaxos takes the command line of the unit, with the variables of a machine', async () => {
  const [line = '', ...others] = commandsOfUnit(textOf('epaxos.service'))
  assert.equal(others, [])
  const settings = await settingsOf(line, { ...MACHINE, ...variablesOf(textOf('replica.env')) })
  const { id, peers, client, data, secretFile, bootstrap } = settings
  assert.equal({ id, data, bootstrap }, { id: 0, data: '/var/lib/epaxos', bootstrap: true })
  assert.is(secretFile, '/run/credentials/epaxos.service/secret')
  assert.is(client, (peers as string[])[0]?.replace('7100', '7000'))
  const [, later = ''] = /After the first start: (.*)/.exec(textOf('replica.env')) ?? []
  assert.is((await settingsOf(line, { ...MACHINE, ...variablesOf(later) })).bootstrap, false)
})

requiring(test, 'systemd-analyze')('systemd accepts the unit, and finds it well confined', () => {
  const verified = spawnSync('systemd-analyze', ['verify', pathOf('epaxos.service')], { encoding: 'utf8' })
  assert.equal([verified.status, verified.stderr], [0, ''])
  const options = ['security', '--offline=yes', '--threshold=20', pathOf('epaxos.service')]
  assert.is(spawnSync('systemd-analyze', options).status, 0)
})

test('the service restarts after transient failures, such as a port that is briefly in use', () => {
  const [, codes = ''] = /^RestartPreventExitStatus=(.*)$/m.exec(textOf('epaxos.service')) ?? []
  const { directory, refusedByPeers, contradiction } = ReplicaExit
  assert.equal(codes.split(' ').map(Number), [directory, refusedByPeers, contradiction])
  assert.is(replicaExit(cannotListen({ host: '10.0.0.1', port: 7100 })), ReplicaExit.configuration)
})

test('Prometheus gets no secret: it would grant full access', async () => {
  assert.not.match(textOf('prometheus.yaml'), /credentials|password_file/)
  const [, setting = ''] = /(EPAXOS_OPEN_PATHS=\S+)/.exec(textOf('replica.env')) ?? []
  assert.match(textOf('prometheus.yaml'), setting)
  const { openPaths } = await settingsOf('epaxos replica', variablesOf(setting))
  assert.ok((openPaths as string[]).includes('metrics'))
})

test('epaxos takes the command lines of Compose: three members that differ in id, name and port', async () => {
  const [compose] = documentsOf('compose.yaml')
  const services = Object.entries(at(compose, 'services') as { [name: string]: Yaml })
  const all = await Promise.all(
    services.map(([, service]) => settingsOf(`epaxos ${at(service, 'command')}`, image().env)),
  )
  const peers = services.map(([name]) => `${name}:7100`)
  for (const [id, [name]] of services.entries()) {
    const { client, data, ...others } = all[id] as Record<string, unknown>
    assert.equal([client, data], ['0.0.0.0:7000', '/data'])
    assert.equal([others.id, others.peers, others.advertise], [id, peers, `http://${name}:7000`])
  }
  const own = services.map(([, service]) => [at(service, 'ports', 0), at(service, 'volumes', 0)])
  assert.is(new Set(own.flat()).size, 6)
})

test('Compose demands the secret at once: without it, the replicas would start again and again', () => {
  const [compose] = documentsOf('compose.yaml')
  for (const service of Object.values(at(compose, 'services') as { [name: string]: Yaml })) {
    assert.match(at(service, 'environment', 0) as string, /^EPAXOS_SECRET=\$\{EPAXOS_SECRET:\?[^}]+\}$/)
  }
})

test('a pod that goes takes new clients until all nodes know, and then has time to stop', () => {
  const [program, seconds] = at(container().spec, 'lifecycle', 'preStop', 'exec', 'command') as [string, string]
  assert.equal([program, Number(seconds) >= 2], ['sleep', true])
  const requestTimeoutMs = 2000
  // Kubernetes gives it 30 s in all.
  assert.ok(Number(seconds) * 1000 + requestTimeoutMs + STOP_GRACE_MS < 30_000)
})

test('the parts of the manifest for Kubernetes fit together', () => {
  const set = manifest('StatefulSet')
  const labels = at(set, 'spec', 'template', 'metadata', 'labels')
  assert.equal(at(set, 'spec', 'selector', 'matchLabels'), labels)
  assert.equal(at(manifest('PodDisruptionBudget'), 'spec', 'selector', 'matchLabels'), labels)
  const headless = manifest('Service')
  assert.equal(at(headless, 'spec', 'selector'), labels)
  assert.equal([at(headless, 'spec', 'clusterIP'), at(headless, 'spec', 'publishNotReadyAddresses')], ['None', true])
  assert.is(at(headless, 'metadata', 'name'), at(set, 'spec', 'serviceName'))
  assert.is(at(set, 'spec', 'podManagementPolicy'), 'Parallel')
})

requiring(test, 'promtool')('Prometheus accepts its configuration and every query, and alerts when it should', () =>
  withFolder(async (folder) => {
    const rules = queries().map((expr, i) => ({
      record: `query:${i}`,
      expr: expr.replaceAll('$__rate_interval', '5m'),
    }))
    const file = join(folder, 'queries.yaml')
    // JSON is YAML.
    writeFileSync(file, JSON.stringify({ groups: [{ name: 'queries', rules }] }))
    for (const args of [
      ['check', 'config', '--syntax-only', pathOf('prometheus.yaml')],
      ['check', 'rules', pathOf('alerts.yaml'), file],
      ['test', 'rules', join(import.meta.dirname, 'alerts.test.yaml')],
    ]) {
      const { status, stderr } = spawnSync('promtool', args, { encoding: 'utf8' })
      assert.equal([status, stderr], [0, ''])
    }
  }),
)

test('docs/monitoring.md explains every metric that has an alert', () => {
  const page = readFileSync(new URL('../../docs/monitoring.md', import.meta.url), 'utf8')
  const names = textOf('alerts.yaml').match(/epaxos_\w+/g) as string[]
  assert.equal(
    names.filter((name) => !page.includes(`\`${name}`)),
    [],
  )
})

test('with TLS, the replicas of Kubernetes get three files, and advertise a matching URL', async () => {
  const patch = documentsOf('kubernetes-tls.yaml')[0]
  const env = { ...container().env, ...variablesIn(at(patch, 'spec', 'template', 'spec', 'containers', 0)) }
  const settings = await settingsOf(container().command.at(-1) as string, { ...env, HOSTNAME: 'epaxos-2' })
  assert.is(settings.advertise, 'https://epaxos-2.epaxos.test.svc.cluster.local:7000')
  assert.equal([settings.tlsCa, settings.tlsCert, settings.tlsKey], ['/tls/ca.crt', '/tls/tls.crt', '/tls/tls.key'])
})

requiring(test, 'kubectl')('kubectl adds what TLS changes to the manifest', () => {
  const { status, stdout } = spawnSync('kubectl', ['kustomize', pathOf('.')], { encoding: 'utf8' })
  assert.is(status, 0)
  assert.is(stdout.match(/path: \/(livez|readyz)\n +port: clients\n +scheme: HTTPS/g)?.length, 2)
  for (const word of ['name: EPAXOS_BOOTSTRAP', 'name: EPAXOS_TLS_CERT', 'mountPath: /data', 'mountPath: /tls'])
    assert.ok(stdout.includes(word), word)
})

test('the files and the binary name the version of the package', () => {
  const root = new URL('../../', import.meta.url)
  const { version } = JSON.parse(readFileSync(new URL('package.json', root), 'utf8')) as { version: string }
  const named = readdirSync(new URL('deploy', root)).flatMap((name) =>
    [...textOf(name).matchAll(/epaxos[-:](\d+\.\d+\.\d+)/g)].map(([, one]) => one),
  )
  assert.equal([...new Set(named)], [version])
  assert.is(VERSION, version)
})

test('the image does not install uWebSockets.js, whose copy on npm is only for tests', () => {
  assert.not.match(textOf('Dockerfile'), /uwebsockets/i)
})

test('errors in a file are detected', async () => {
  throws(() => commandsOfUnit('[Service]\nnonsense'), /no line of a unit: nonsense/)
  throws(() => at({ a: { b: 'c' } }, 'a', 'd'), /nothing at a.d/)
  await rejects(settingsOf('epaxos replica --nonsense', {}), /unknown option '--nonsense'/)
  await rejects(settingsOf('epaxos replica', { EPAXOS_ID: 'x' }), /EPAXOS_ID must be an integer/)
  await rejects(settingsOf('epaxos replica', { EPAXOS_NONSENSE: 'x' }), /unknown environment variable/)
  await rejects(settingsOf('echo hello', {}), /no command line of epaxos/)
})

test.run()
