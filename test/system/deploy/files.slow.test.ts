import { spawnSync } from 'node:child_process'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { extra } from '../../../scripts/extras/extras.ts'
import { STOP_GRACE_MS } from '../../../src/cli/base/stop.ts'
import { VERSION } from '../../../src/consensus/base/version.ts'
import { cannotListen } from '../../../src/consensus/transport/links.ts'
import { ReplicaExit, replicaExit } from '../../../src/server/outcomes.ts'
import { ShardMap } from '../../../src/server/shards.ts'
import { blocksOf } from '../../project/docs/page.ts'
import { withFolder } from '../../support/cli.ts'
import { requiring } from '../../support/requirements.ts'
import { suite } from '../../support/suite.ts'
import { rejects, throws } from '../../support/throws.ts'
import { commandsOfUnit, settingsOf } from './command-lines.ts'
import { at, pathOf, queries, textOf, variablesOf, type Yaml } from './files.ts'

const { parse, parseAllDocuments } = extra('yaml')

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
  for (const name of ['tlsCa', 'tlsCert', 'tlsKey']) {
    const credential = String(settings[name]).replace(`${MACHINE.CREDENTIALS_DIRECTORY}/`, '')
    assert.match(textOf('epaxos.service'), `LoadCredential=${credential}:`)
  }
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

requiring(test, 'docker-compose')('Compose gives each replica its own volume and ports, and demands the secret', () => {
  const args = ['--file', pathOf('compose.yaml'), 'config']
  const config = (secret: string) =>
    spawnSync('docker-compose', args, { env: { ...process.env, EPAXOS_SECRET: secret }, encoding: 'utf8' })
  assert.match(config('').stderr, /set it to a long random string/)
  const all = parse(config('a long secret').stdout).services
  const services = ['a', 'b', 'c'].map((name) => at(all, name))
  for (const service of services) assert.is(at(service, 'volumes', 0, 'target'), '/data')
  const own = services.flatMap((service) => [
    at(service, 'volumes', 0, 'source'),
    ...[0, 1].map((i) => at(service, 'ports', i, 'published')),
  ])
  assert.is(new Set(own).size, 9)
})

function runHelm(...args: string[]): string {
  const { status, stdout, stderr } = spawnSync('helm', args, { encoding: 'utf8' })
  if (status !== 0) throw new Error(stdout + stderr)
  return stdout
}

function helm(command: string, values: string, ...flags: string[]): string {
  return runHelm(command, pathOf('chart'), '--set', `image=epaxos,tlsSecretName=t,${values}`, ...flags)
}

/** Returns the rendered objects of one kind. */
function objectsOf(text: string, kind: string): Yaml[] {
  const objects = parseAllDocuments(text, { version: '1.1' }).map((document) => document.toJS())
  return objects.filter((object) => object.kind === kind)
}

function templateOf(text: string, kind = 'StatefulSet'): Yaml {
  return at(objectsOf(text, kind), 0, 'spec', 'template')
}

function podOf(values: string, ...flags: string[]): Yaml {
  return at(templateOf(helm('template', values, ...flags)), 'spec')
}

requiring(test, 'helm')('Helm accepts the chart, and refuses values that would lose the quorum or the backup', () => {
  const all = 'prometheus=true,storage.className=c,restore.claim=c,restore.file=f,survivor=s'
  helm('lint', `replicas=0,${all}`, '--strict')
  throws(() => helm('template', 'redisPort=0'), /replicas/)
  throws(() => helm('template', 'replicas=3,restore.claim=c'), /restore.file is missing/)
  throws(() => helm('template', 'replicas=3,restore.file=f'), /restore.claim is missing/)
  throws(() => helm('template', 'replicas=3', '--set-string', 'env.EPAXOS_TOKEN_FLOOR=500'), /requires the restore/)
  throws(() => helm('template', 'replicas=3,restor.file=f'), /restor/)
  throws(() => helm('template', `replicas=3,bootstrapUntil=${Date.now()}`), /bootstrapUntil/)
  throws(() => helm('template', `replicas=3,${all}`), /survivor requires replicas=0/)
})

requiring(test, 'helm')('an install has TLS unless it is waived, and an upgrade does not enable it', () => {
  const tlsOf = (values: string, ...flags: string[]) =>
    helm('template', `replicas=3,${values}`, ...flags).match(/EPAXOS_TLS\w*|scheme: \w+/g)
  assert.equal(tlsOf('tls=true'), ['EPAXOS_TLS_CA', 'EPAXOS_TLS_CERT', 'EPAXOS_TLS_KEY', 'scheme: HTTPS'])
  assert.equal(tlsOf('tlsSecretName=,tls=false'), ['EPAXOS_TLS', 'scheme: HTTP'])
  assert.equal(tlsOf('tlsSecretName=', '--is-upgrade'), ['scheme: HTTP'])
  throws(() => tlsOf('tlsSecretName='), /tlsSecretName is missing.*set tls=false/)
  throws(() => tlsOf('tls=false'), /mutually exclusive/)
})

requiring(test, 'helm')('a pod has no liveness probe, has time to drain, and is unchanged by scaling', () => {
  const pod = podOf('replicas=3,drainSeconds=60')
  assert.equal(podOf('replicas=5,drainSeconds=60', '--is-upgrade'), pod)
  assert.not.match(JSON.stringify(pod), /livenessProbe|startupProbe/)
  const hookSeconds = Number(at(pod, 'containers', 0, 'lifecycle', 'preStop', 'exec', 'command', 1))
  const requestTimeoutSeconds = 2
  const stopSeconds = hookSeconds + 60 + requestTimeoutSeconds + STOP_GRACE_MS / 1000
  assert.ok(stopSeconds < Number(at(pod, 'terminationGracePeriodSeconds')))
})

requiring(test, 'helm')("pods prefer different zones and nodes, and keep the scheduler's default constraints", () => {
  const pod = podOf('replicas=3')
  assert.not.match(JSON.stringify(pod), /topologySpreadConstraints/)
  const terms = at(pod, 'affinity', 'podAntiAffinity', 'preferredDuringSchedulingIgnoredDuringExecution') as Yaml[]
  const keys = terms.map((term) => at(term, 'podAffinityTerm', 'topologyKey'))
  assert.equal(keys, ['topology.kubernetes.io/zone', 'kubernetes.io/hostname'])
})

requiring(test, 'helm')('the usual pod settings reach the replicas, and the Job that needs their volume', () => {
  const common = { nodeSelector: { pool: 'a' }, tolerations: [{ key: 'b' }], priorityClassName: 'c' }
  const values = {
    ...common,
    podSecurityContext: { runAsUser: 2000, fsGroup: null },
    podLabels: { team: 'd', 'app.kubernetes.io/name': 'other' },
    podAnnotations: { note: 'e' },
    affinity: { nodeAffinity: { f: 'g' } },
    topologySpreadConstraints: [{ maxSkew: 1 }],
  }
  const survivor = 'replicas=0,restore.claim=c,restore.file=f,survivor=s,survivorSkip={1.10},prometheus=true'
  const text = helm('template', survivor, '--set-json', JSON.stringify(values))
  const [replica, job] = [templateOf(text), templateOf(text, 'Job')]
  for (const pod of [at(replica, 'spec'), at(job, 'spec')]) {
    for (const [key, value] of Object.entries(common)) assert.equal(at(pod, key), value)
    const { runAsUser, runAsNonRoot, fsGroup } = at(pod, 'securityContext') as Record<string, Yaml>
    assert.equal([runAsUser, runAsNonRoot, fsGroup], [2000, true, undefined])
  }
  assert.is(at(job, 'spec', 'containers', 0, 'args', 3), '--skip=1.10')
  const selector = at(objectsOf(text, 'StatefulSet'), 0, 'spec', 'selector')
  assert.equal(at(replica, 'metadata', 'labels'), { ...(at(selector, 'matchLabels') as object), team: 'd' })
  assert.match(JSON.stringify(at(replica, 'metadata', 'annotations')), /"note":"e".*prometheus/)
  assert.equal(Object.keys(at(replica, 'spec', 'affinity') as object), ['nodeAffinity', 'podAntiAffinity'])
  assert.equal(at(replica, 'spec', 'topologySpreadConstraints'), [{ labelSelector: selector, maxSkew: 1 }])
})

requiring(test, 'helm')('each release of docs/shards.md owns the slots at the address of its Service', async () => {
  const recipe = blocksOf(textOf('../docs/shards.md')).find(({ words }) => words[1] === 'helm')?.text ?? ''
  const script = recipe.replace('helm install', 'helm template')
  const { stdout } = spawnSync('bash', ['-ec', script], { cwd: pathOf('..'), encoding: 'utf8' })
  const addresses: string[] = []
  for (const set of objectsOf(stdout, 'StatefulSet')) {
    const variables = at(set, 'spec', 'template', 'spec', 'containers', 0, 'env') as Yaml[]
    const env = Object.fromEntries(variables.map((variable) => [at(variable, 'name'), at(variable, 'value')]))
    const { cluster, redisShards } = await settingsOf('epaxos replica', env)
    const { own } = ShardMap.parse(cluster as string, redisShards as string[]) as ShardMap
    addresses.push(`${own.host}:${own.port}`)
  }
  const services = objectsOf(stdout, 'Service').filter((service) => at(service, 'spec', 'ports', 1, 'name') === 'redis')
  const addressOf = (one: Yaml) => `${at(one, 'metadata', 'name')}.default.svc:${at(one, 'spec', 'ports', 1, 'port')}`
  assert.is(addresses.length, 2)
  assert.equal(addresses, services.map(addressOf))
})

requiring(test, 'helm')('followers get neither the secret nor the key of the members, nor their labels', () => {
  const followers = 'replicas=2,followers.replicas=4,followers.secretName=f'
  throws(() => helm('template', 'replicas=2,followers.replicas=4'), /followers.secretName is missing/)
  throws(() => helm('template', followers), /followers.tlsSecretName is missing/)
  const floor = ['--set-string', 'env.EPAXOS_TOKEN_FLOOR=500,restore.claim=c,restore.file=f']
  const text = helm('template', `${followers},followers.tlsSecretName=ft`, ...floor)
  const [follower, member] = [JSON.stringify(templateOf(text, 'Deployment')), JSON.stringify(templateOf(text))]
  assert.equal(follower.match(/"secretName":"\w+"/g), ['"secretName":"f"', '"secretName":"ft"'])
  assert.match(follower, /"EPAXOS_FOLLOW","value":"https:[^,]+-0\.[^,]+:7000,https:[^,]+-1\.[^,]+:7000"/)
  assert.not.match(follower, /EPAXOS_SECRET|EPAXOS_DATA|EPAXOS_TOKEN_FLOOR|name":"epaxos"/)
  for (const pod of [follower, member]) assert.match(pod, 'EPAXOS_FOLLOWER_SECRET_FILE')
})

requiring(test, 'helm')('with IPv6, both Services and all ports use it', () => {
  const text = helm('template', 'replicas=3,ipFamily=IPv6')
  for (const service of objectsOf(text, 'Service')) assert.equal(at(service, 'spec', 'ipFamilies'), ['IPv6'])
  assert.equal(text.match(/\[::\]:\d+/g)?.sort(), ['[::]:6379', '[::]:7000', '[::]:7100'])
})

requiring(test, 'helm')('as a dependency, each alias has its own names and pods, also in a long release', () =>
  withFolder(async (folder) => {
    const aliases = ['jobs', 'userSessions', 'unused']
    const dependencies = aliases.map((alias) => ({
      name: 'epaxos',
      version: '*',
      alias,
      condition: `${alias}.enabled`,
    }))
    const common = { image: 'epaxos', replicas: 3, tls: false }
    const values = aliases.map((alias) => [alias, { ...common, enabled: alias !== 'unused' }])
    writeFileSync(
      join(folder, 'Chart.yaml'),
      JSON.stringify({ apiVersion: 'v2', name: 'a', version: '1', dependencies }),
    )
    writeFileSync(join(folder, 'values.yaml'), JSON.stringify({ global: { a: 1 }, ...Object.fromEntries(values) }))
    cpSync(pathOf('chart'), join(folder, 'charts/epaxos'), { recursive: true })
    const namesIn = (release: string) =>
      objectsOf(runHelm('template', release, folder), 'StatefulSet').map((set) => {
        const name = at(set, 'metadata', 'name') as string
        assert.is(at(set, 'spec', 'selector', 'matchLabels', 'app.kubernetes.io/instance'), name)
        return name
      })
    assert.equal(namesIn('shop'), ['shop-jobs', 'shop-usersessions'])
    assert.is(new Set(namesIn('x'.repeat(53))).size, 2)
  }),
)

requiring(test, 'helm')(
  'the longest release name fits into the labels of its pods, and an invalid one is refused',
  () => {
    const [set] = objectsOf(helm('template', 'replicas=3', '--name-template', 'x'.repeat(53)), 'StatefulSet')
    assert.ok(`${at(set, 'metadata', 'name')}-0123456789`.length <= 63)
    throws(() => helm('template', 'replicas=3', '--name-template', 'a.b'), /got a.b; set fullnameOverride/)
  },
)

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

test('the chart and the binary name the version of the package', () => {
  const root = new URL('../../../', import.meta.url)
  const { version } = JSON.parse(readFileSync(new URL('package.json', root), 'utf8')) as { version: string }
  assert.is(parse(textOf('chart/Chart.yaml')).version, version)
  assert.is(VERSION, version)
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
