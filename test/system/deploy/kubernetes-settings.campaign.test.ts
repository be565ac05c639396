import { readFileSync } from 'node:fs'
import * as assert from 'uvu/assert'
import { blocksOf } from '../../project/docs/page.ts'
import { requiring } from '../../support/requirements.ts'
import { sideBySide } from '../../support/side-by-side.ts'
import { rejects } from '../../support/throws.ts'
import { Namespace, NO_TLS, ONE_POD } from './namespace.ts'

const suite = sideBySide('the settings of the chart on Kubernetes', 2)

const test = (title: string, body: (namespace: Namespace) => Promise<void>) =>
  requiring(suite, 'TEST_KUBECONFIG')(title, () => Namespace.use(body))

const ZONE = 'topology.kubernetes.io/zone'

/** A node without a kubelet, for the pods that select its pool. Its name ends with `-ZONE-NUMBER`. */
function nodeOf(pool: string, zone: string, number: number): object {
  const name = `${pool}-${zone}-${number}`
  // The first zone has larger nodes, which the scheduler prefers.
  const capacity = { cpu: zone === 'a' ? '16' : '4', memory: '16Gi', pods: '100' }
  const labels = { pool, 'kubernetes.io/hostname': name, ...(zone !== 'none' && { [ZONE]: zone }) }
  const spec = { taints: [{ key: 'pool', effect: 'NoSchedule' }] }
  const status = { capacity, conditions: [{ type: 'Ready', status: 'True' }] }
  return { apiVersion: 'v1', kind: 'Node', metadata: { name, labels }, spec, status }
}

test('the pods of a release get different zones, or different nodes if there are no zones', async (namespace) => {
  const pool = namespace.name
  let releases = 0
  /** Installs a release, and resolves with the node of each pod, or with `Unschedulable`. */
  const place = async (values: object = {}) => {
    const release = `release-${releases++}`
    namespace.setValues({ nodeSelector: { pool }, tolerations: [{ operator: 'Exists' }], ...values })
    await namespace.follow('install', { 'install epaxos': `install ${release}`, '--wait': '' })
    const fields = '{.spec.nodeName}{.status.conditions[?(@.reason=="Unschedulable")].message}'
    const pods = `kubectl get pods --selector app.kubernetes.io/instance=${release}`
    const script = `${pods} --output 'jsonpath={range .items[*]}${fields}|{end}'`
    // A pod is also unschedulable for a moment if the scheduler sees it before its claim.
    const output = await namespace.until(script, /^(([\w-]+|[^|]*topology spread[^|]*)\|){3}$/)
    const nodes = output.replaceAll(`${pool}-`, '').split('|', 3)
    return nodes.map((node) => (node.includes(' ') ? 'Unschedulable' : node)).sort()
  }
  const withNodes = async (zones: readonly string[], body: () => Promise<void>) => {
    const items = zones.flatMap((zone) => [0, 1, 2].map((number) => nodeOf(pool, zone, number)))
    namespace.write('nodes.json', JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
    await namespace.run('kubectl create --filename nodes.json')
    await body().finally(() =>
      namespace.run(`kubectl delete statefulset --all; kubectl delete --filename nodes.json
        kubectl delete pods --selector app.kubernetes.io/name --force`),
    )
  }

  await withNodes(['a', 'b', 'c'], async () => {
    const zones = []
    for (let i = 0; i < 10; i++) zones.push((await place()).map((node) => node[0]).join(''))
    assert.equal(zones, Array(10).fill('abc'))
  })
  await withNodes(['none'], async () => assert.equal(await place(), ['none-0', 'none-1', 'none-2']))
  await withNodes(['a', 'b'], async () => {
    const page = readFileSync(new URL('../../../docs/kubernetes.md', import.meta.url), 'utf8')
    const required = blocksOf(page).find(({ text }) => text.includes('DoNotSchedule'))
    assert.match((await place(JSON.parse(required?.text ?? ''))).join(), /^Unschedulable,a-\d,b-\d$/)
  })
})

test('a release with the longest name runs under another UID, and without TLS', async (namespace) => {
  namespace.setValues({ podSecurityContext: { runAsUser: 1_000_660_000, runAsGroup: null, fsGroup: 2000 } })
  await namespace.follow('install', { ...ONE_POD, ...NO_TLS, 'install epaxos': `install ${'x'.repeat(53)}` })
  const pod = '$(kubectl get statefulset --output name)'
  assert.is(await namespace.run(`kubectl exec ${pod} -- sh -c 'epaxos put a 1 && id -u'`), '1000660000')
})

test('a cluster serves over IPv6, and its certificate has every name of the Service', async (namespace) => {
  namespace.setValues({ ipFamily: 'IPv6' })
  await namespace.follow('install')
  await namespace.until('kubectl exec epaxos-0 -- epaxos status --check', /ready/)
  const hosts = ['', '.default', '.default.svc', '.default.svc.cluster.local'].map((end) => `epaxos-clients${end}`)
  const output = await namespace.runClient(`
    const { connect: dial } = await import('node:tls')
    const { once } = await import('node:events')
    const ca = ${JSON.stringify(await namespace.run('cat certs/ca.crt'))}
    for (const host of ${JSON.stringify(hosts)}) {
      const db = await connect('https://' + host + ':7000', { secret: process.env.EPAXOS_SECRET.trim(), tls: { ca } })
      const redis = dial({ host, port: 6379, ca })
      await once(redis, 'secureConnect')
      console.log(await db.increment('count'), redis.remoteFamily)
      redis.destroy()
      await db.close()
    }`)
  assert.equal(output.split('\n'), ['1 IPv6', '2 IPv6', '3 IPv6', '4 IPv6'])
})

test('larger volumes restart no pod, and a replaced volume has the new size', async (namespace) => {
  await namespace.follow('install')
  const sizes = () => namespace.run("kubectl get pvc --output 'jsonpath={.items[*].spec.resources.requests.storage}'")
  const pods = await namespace.fields('epaxos', 'metadata.uid')
  await rejects(namespace.follow('resize', { 'kubectl delete statefulset': 'true' }), /Forbidden/)
  await namespace.follow('resize')
  await namespace.run('kubectl rollout status statefulset epaxos --timeout 2m')
  assert.equal(await namespace.fields('epaxos', 'metadata.uid'), pods)

  await namespace.follow('discard')
  await namespace.follow('replace')
  assert.is(await sizes(), '1Gi 10Gi 10Gi 20Gi')
  await namespace.follow('expand')
  assert.is(await sizes(), '1Gi 20Gi 20Gi 20Gi')
})

suite.run()
