import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { requiring } from '../../support/requirements.ts'
import { sideBySide } from '../../support/side-by-side.ts'
import { rejects } from '../../support/throws.ts'
import { Namespace, ONE_POD } from './namespace.ts'

const suite = sideBySide('failures and restores on Kubernetes')

const test = (title: string, body: (namespace: Namespace) => Promise<void>) =>
  requiring(suite, 'TEST_KUBECONFIG')(title, () => Namespace.use(body))

const DNS_CACHE_MS = 30_000
const BOOTSTRAP_SECONDS = 60
const UPLOAD = "kubectl exec -i tools -- sh -c 'cat > /backups/epaxos.backup'"
const READY = 'status.containerStatuses[0].ready'

/** The `--wait` of Helm 4.2 sometimes fails at once, because the StatefulSet is still terminating. */
const UNINSTALL =
  'helm uninstall restored --cascade foreground; kubectl wait statefulset restored --for delete --timeout 3m'

/** Backs up a temporary release of one pod, after a client has filled it. */
async function backUp(namespace: Namespace, fill: string): Promise<void> {
  await namespace.follow('install', ONE_POD)
  await namespace.runClient(`
    const db = await connect('https://epaxos-clients:7000', { secret: process.env.EPAXOS_SECRET.trim() })
    ${fill}
    await db.close()`)
  await namespace.follow('backup')
  await namespace.run('epaxos inspect epaxos.backup; helm uninstall epaxos')
}

/** Runs a recipe that installs a release, and waits until its pods may no longer bootstrap. */
async function installAndWait(namespace: Namespace, name: string): Promise<void> {
  await Promise.all([namespace.follow(name, { 600: `${BOOTSTRAP_SECONDS}` }), pause(1000 * BOOTSTRAP_SECONDS)])
}

async function loseVolumes(namespace: Namespace, ...pods: string[]): Promise<void> {
  await Promise.all(pods.map((pod) => namespace.follow('discard', { 'epaxos-2': pod })))
  for (const pod of pods) await namespace.until(`kubectl logs ${pod}`, /waiting to be added/)
}

test('a truncated backup is fatal, a whole one restores, and pods that lose volumes later wait', async (namespace) => {
  await backUp(namespace, "await db.put('greeting', 'hello')")
  await namespace.run(`head -c 300 epaxos.backup | ${UPLOAD}`)
  await rejects(namespace.follow('restore', { '--wait': '--wait --timeout 15s' }), /INSTALLATION FAILED/)
  for (const i of [0, 1, 2]) await namespace.until(`kubectl logs restored-${i}`, /"corrupt".*truncated at byte 300/)
  assert.equal(await namespace.fields('restored', READY), ['false', 'false', 'false'])

  await namespace.run(`${UNINSTALL}; ${UPLOAD} < epaxos.backup`)
  await installAndWait(namespace, 'restore')
  assert.is(await namespace.run('kubectl exec restored-2 -- epaxos get greeting'), 'hello')

  await loseVolumes(namespace, 'restored-2')
  await namespace.until('kubectl logs restored-2', /ignoring --restore.*its data directory is lost/s)
  assert.equal(await namespace.fields('restored', READY), ['true', 'true', 'false'])
  await namespace.follow('replace', { 'epaxos-0': 'restored-0', 'epaxos-2.epaxos': 'restored-2.restored' })
  await namespace.run('kubectl delete pod restored-2')
  await namespace.until('kubectl exec restored-2 -- epaxos get greeting', /^hello$/)
  await loseVolumes(namespace, 'restored-0', 'restored-1')
  await pause(DNS_CACHE_MS + 10_000)
  assert.equal(await namespace.fields('restored', READY), ['false', 'false', 'false'])
})

test('no rollout starts while pod 0 is not ready, and a survivor restores a lost majority', async (namespace) => {
  await installAndWait(namespace, 'install')
  await loseVolumes(namespace, 'epaxos-0')
  for (const name of ['restart', 'upgrade']) await rejects(namespace.follow(name), /timed out/)
  assert.is(await namespace.run("kubectl get statefulset epaxos --output 'jsonpath={.metadata.generation}'"), '1')
  await namespace.run('kubectl exec epaxos-1 -- epaxos put greeting hello')

  await loseVolumes(namespace, 'epaxos-2')
  assert.match(await namespace.follow('survivor'), /Acknowledged writes that may be lost/)
  await namespace.follow('restore')
  assert.is(await namespace.run('kubectl exec restored-2 -- epaxos get greeting'), 'hello')
})

test('no rollout starts while all pods are ready, but a member has no pod', async (namespace) => {
  await namespace.follow('install')
  await namespace.run(`helm upgrade epaxos deploy/chart --reset-then-reuse-values --set replicas=2
    kubectl wait pod epaxos-2 --for delete --timeout 2m
    kubectl rollout status statefulset epaxos`)
  for (const name of ['restart', 'upgrade']) await rejects(namespace.follow(name), /check failed.*replica 2 is down/)
  assert.is(await namespace.run("kubectl get statefulset epaxos --output 'jsonpath={.metadata.generation}'"), '2')
})

test('scheduled backups restore, but not over the volumes of an earlier drill', async (namespace) => {
  await namespace.follow('install', ONE_POD)
  await namespace.follow('schedule')
  await namespace.run("kubectl exec tools -- touch --date '8 days ago' /backups/hourly-0.backup")
  for (const value of ['older', 'newer']) {
    await namespace.run(`kubectl exec epaxos-0 -- epaxos put greeting ${value}
      kubectl create job ${value} --from cronjob/epaxos-backup
      kubectl wait job ${value} --for condition=Complete --timeout 3m`)
  }
  const files = (await namespace.run("kubectl exec tools -- sh -c 'cd /backups; ls hourly-*'")).split('\n')
  assert.not(files.includes('hourly-0.backup'))
  const [older, newer] = [files[0], files.at(-1)].map((file) => ({ ...ONE_POD, 'epaxos.backup': `${file}` }))
  await namespace.follow('restore', older)
  await namespace.run(UNINSTALL)

  await rejects(namespace.follow('restore', { ...newer, '--wait': '--wait --timeout 15s' }), /INSTALLATION FAILED/)
  await namespace.until('kubectl logs restored-0', /"foreign_directory".*was not restored from/)
  await namespace.follow('remove')
  await namespace.follow('restore', newer)
  await namespace.run('kubectl delete pod restored-0')
  await namespace.until('kubectl exec restored-0 -- epaxos get greeting', /^newer$/)
})

test('a wrong FLUSHALL is undone, and the writes before and after it are kept', async (namespace) => {
  await namespace.follow('install')
  await namespace.run('kubectl exec epaxos-0 -- epaxos put before 1')
  await namespace.runClient(`
    const redis = (await import('node:tls')).connect(6379, 'epaxos-clients')
    const send = (line) => new Promise((resolve) => redis.once('data', resolve).write(line + '\\r\\n'))
    await send('AUTH ' + process.env.EPAXOS_SECRET.trim())
    await send('FLUSHALL')
    redis.destroy()`)
  assert.is(await namespace.run('kubectl exec epaxos-1 -- sh -c "epaxos put after 2 && epaxos keys"'), 'after')
  const traces = await namespace.run('kubectl exec epaxos-1 -- epaxos explain before')
  const [, instance] = /^(\d+\.\d+)\n.*\(every key\)/m.exec(traces) ?? []
  await namespace.follow('survivor', { 'survivor=': `'survivorSkip={${instance}}',survivor=` })
  await namespace.follow('restore', ONE_POD)
  assert.is(await namespace.run('kubectl exec restored-0 -- epaxos keys'), 'after\nbefore')
})

test('a pod with a new IP address serves while the DNS of its peers is stale', async (namespace) => {
  namespace.setValues({ prometheus: true })
  await namespace.follow('install')
  const name = 'epaxos-2.epaxos.default.svc.cluster.local'
  const served = await namespace.runClient(`
    const redis = (await import('node:tls')).connect(6379, 'epaxos-clients')
    redis.once('data', (reply) => redis.destroy() && console.log(String(reply))).write('GET a\\r\\n')
    console.log(await (await fetch('https://${name}:7000/metrics')).text())`)
  for (const line of [/^-NOAUTH/m, /^epaxos_ready\S* 1/m]) assert.match(served, line)

  await pause(DNS_CACHE_MS)
  const resolved = () => namespace.run(`for i in 0 1; do kubectl exec epaxos-$i -- getent ahostsv4 ${name}; done`)
  const stale = await resolved()
  await namespace.run('kubectl delete pod epaxos-2')
  const log = await namespace.until('kubectl logs epaxos-2 --timestamps', /"msg":"ready"/)
  await namespace.run('kubectl exec epaxos-2 -- epaxos put greeting hello')
  const timeOf = (message: string) => Date.parse(new RegExp(`^(\\S+) .*"${message}"`, 'm').exec(log)?.[1] ?? '')
  console.log(`the moved pod was ready ${timeOf('ready') - timeOf('connected to peer')} ms after its first link`)
  assert.is(await resolved(), stale)
  assert.is.not(stale.split(' ')[0], (await namespace.fields('epaxos', 'status.podIP'))[2])
})

test('with a quarter of a core, no pod restarts in a restore of 221 MiB or under overload', async (namespace) => {
  const put = "(_, j) => db.put(i + '/' + j, 'x'.repeat(4096))"
  await backUp(namespace, `for (let i = 0; i < 221; i++) await Promise.all(Array.from({ length: 256 }, ${put}))`)
  await namespace.run(`${UPLOAD} < epaxos.backup`)
  namespace.setValues({ resources: { requests: { cpu: '50m' }, limits: { cpu: '250m' } }, env: {} })
  await namespace.follow('restore')
  const urls = [0, 1, 2]
    .map((i) => `--url https://restored-${i}.restored.${namespace.name}.svc.cluster.local:7000`)
    .join(' ')
  const bench = `epaxos bench ${urls} --outstanding 20000 --conflicts 100 --seconds 70`
  // The benchmark exits with 1 if the replicas refuse commands.
  console.log(await namespace.run(`kubectl exec tools -- env EPAXOS_SECRET=$(cat secret) ${bench} || [ $? = 1 ]`))
  await namespace.until('kubectl exec restored-2 -- epaxos get 220/255', /^x{4096}$/)
  assert.equal(await namespace.fields('restored', 'status.containerStatuses[0].restartCount'), ['0', '0', '0'])
})

suite.run()
