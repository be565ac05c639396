import * as assert from 'uvu/assert'
import { type Family, parse } from '../consensus/metrics/families.ts'
import { allReadyAt } from '../live/cluster.ts'
import { killAllCli, withFolder } from '../support/cli.ts'
import { suite } from '../support/suite.ts'
import { throws } from '../support/throws.ts'
import { until } from '../support/until.ts'
import { at, container, image, queries } from './files.ts'
import { Pods, SECRET } from './pods.ts'

const test = suite('the pods of deploy/kubernetes.yaml')

test.after(killAllCli)

/** Throws if a query names a metric that a replica does not have, or a label value that it never gives. */
function checkQuery(query: string, families: readonly Family[]): void {
  const samples = families.flatMap((family) => family.samples)
  const names = [...query.matchAll(/\b(up\b|(?:epaxos|process|nodejs)_\w+)(?:\{([^}]*)\})?/g)]
  if (names.length === 0) throw new Error(`no metric of a replica: ${query}`)
  for (const [whole, name, selector = ''] of names) {
    const wanted = [...selector.matchAll(/(\w+)="([^"]*)"/g)].filter(([, label]) => label !== 'job')
    const fits = ({ labels }: (typeof samples)[0]) => wanted.every(([, label = '', value]) => labels[label] === value)
    // Prometheus has this one itself; and what a replica has not, such as a certificate, is without samples.
    const isKnown = name === 'up' || (wanted.length === 0 && families.some((family) => family.name === name))
    if (!isKnown && !samples.some((one) => one.name === name && fits(one))) throw new Error(`no replica has ${whole}`)
  }
  const labels = new Set(['job', 'instance', ...samples.flatMap((one) => Object.keys(one.labels))])
  const grouped = [...query.matchAll(/\bby \(([^)]*)\)/g)].flatMap(([, list = '']) => list.split(', '))
  const unknown = grouped.find((label) => !labels.has(label))
  if (unknown !== undefined) throw new Error(`no metric has the label ${unknown}`)
}

test('one command line bootstraps a cluster of three, and lets a fourth join; the probes and the checks work', () =>
  withFolder(async (folder) => {
    const pods = await Pods.in(folder, 4)
    const first = [0, 1, 2].map((id) => pods.start(id))
    const livez = at(container().spec, 'livenessProbe', 'httpGet', 'path')
    const readyz = at(container().spec, 'readinessProbe', 'httpGet', 'path')
    assert.equal([livez, readyz], ['/livez', '/readyz'])
    await allReadyAt([0, 1, 2].map((id) => pods.url(id)))
    for (const { logs } of first)
      assert.equal(
        logs.filter(({ level }) => (level as number) > 30).map(({ msg }) => msg),
        [],
      )

    const healthy = async (id: number) => (await pods.exec(id, image().healthCheck).exited()).code
    assert.is(await healthy(1), 0)
    const learner = pods.start(3)
    await until(() => learner.stderr.includes('waiting to be added'), 'the fourth replica to wait as a learner')
    assert.is(await healthy(3), 1)
    const add = ['epaxos', 'members', 'add', 'epaxos-3.epaxos.test.svc.cluster.local:7100']
    assert.is((await pods.exec(0, add).exited()).code, 0)
    await allReadyAt([pods.url(3)])
    assert.is(await healthy(3), 0)

    const headers = { Authorization: `Bearer ${SECRET}` }
    const families = parse(await (await fetch(`${pods.url(0)}/metrics`, { headers })).text())
    for (const query of queries()) checkQuery(query, families)
    throws(() => checkQuery('epaxos_nonsense > 0', families), /no replica has epaxos_nonsense/)
    throws(() => checkQuery('epaxos_commits_total{path="x"}', families), /no replica has epaxos_commits/)
    throws(() => checkQuery('sum by (nonsense) (epaxos_ready)', families), /no metric has the label nonsense/)
  }))

test.run()
