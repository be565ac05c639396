import { randomBytes } from 'node:crypto'
import * as assert from 'uvu/assert'
import type { Members } from '../../../src/consensus/node/base/requests.ts'
import { freshSeed, Random } from '../../support/random.ts'
import { requiring } from '../../support/requirements.ts'
import { suite } from '../../support/suite.ts'
import { rejects } from '../../support/throws.ts'
import { COUNTER, Namespace } from './namespace.ts'
import { untilOutput } from './shell.ts'

// The sequences run one at a time: on two cores, the pods of three clusters starve and calls time out.
const test = suite('the operations of docs/kubernetes.md')

type Operation = (namespace: Namespace, size: number, random: Random) => Promise<unknown>

const OPERATIONS = {
  restart: (namespace) => namespace.follow('restart'),
  grow: (namespace) => namespace.follow('grow'),
  shrink: (namespace) => namespace.follow('shrink'),
  async upgrade(namespace, size) {
    await namespace.follow('upgrade')
    await namespace.follow('finalize')
    const images = await namespace.fields('epaxos', 'spec.containers[0].image')
    assert.equal(images, Array(size).fill('registry.example.org/epaxos:next'))
  },
  async volume(namespace, size, random) {
    const lost = random.below(size)
    await namespace.follow('discard', { 'epaxos-2': `epaxos-${lost}` })
    await namespace.follow('replace', { 'epaxos-2': `epaxos-${lost}`, 'epaxos-0': `epaxos-${(lost + 1) % size}` })
  },
  async secret(namespace) {
    const [old, next] = [await namespace.run('cat secret'), randomBytes(32).toString('hex')]
    const publish = async (secrets: readonly string[], shown: string) => {
      namespace.write('secret', secrets.join('\n'))
      await namespace.follow('publish')
      const line = new RegExp(`^secrets of all members: ${shown}$`, 'm')
      return line.exec(await untilOutput(() => namespace.follow('status'), line)) as string[]
    }
    const [, first, second] = await publish([old, next], '(\\w+) (\\w+)')
    await publish([next, old], `${second} ${first}`)
    await publish([next], `${second}`)
    const withOld = `kubectl exec epaxos-1 -- env -u EPAXOS_SECRET_FILE EPAXOS_SECRET=${old} epaxos members`
    await rejects(namespace.run(withOld), /unauthorized/)
  },
  async certificate(namespace, size) {
    await namespace.follow('certificate')
    const end = await namespace.run('openssl x509 -in certs/epaxos-clients.crt -noout -enddate | cut -d= -f2')
    const count = `kubectl exec epaxos-0 -- epaxos status --json | grep -c ${new Date(end).toISOString()}`
    await namespace.until(count, new RegExp(`^${size}$`))
  },
} satisfies Record<string, Operation>

type Name = keyof typeof OPERATIONS

/** Returns all operations in a random order, in which those of `ordered` keep theirs. */
function sequence(random: Random, ordered: readonly Name[]): Name[] {
  const names = [...ordered]
  for (const name of Object.keys(OPERATIONS) as Name[])
    if (!names.includes(name)) names.splice(random.below(names.length + 1), 0, name)
  return names
}

async function assertMembers(namespace: Namespace, size: number): Promise<void> {
  await namespace.run('kubectl rollout status statefulset epaxos --timeout 2m')
  await namespace.until('kubectl exec epaxos-0 -- epaxos status --check', /ready/)
  const { members } = JSON.parse(await namespace.run('kubectl exec epaxos-0 -- epaxos members --json')) as Members
  const pods = Array.from({ length: size }, (_, i) => `epaxos-${i}`)
  assert.equal(members.map(({ address }) => address.split('.')[0]).sort(), pods)
}

/** The first order upgrades five pods, and the second removes members whose ids are not their ordinals. */
const ORDERS: readonly (readonly Name[])[] = [
  ['grow', 'upgrade', 'shrink'],
  ['volume', 'grow', 'shrink'],
  ['grow', 'shrink'],
]

for (const [i, ordered] of ORDERS.entries()) {
  const seed = freshSeed() + i
  const random = new Random(seed)
  const names = sequence(random, ordered)
  requiring(test, 'TEST_KUBECONFIG')(`no call fails, and none is lost or doubled: ${names.join(', ')}`, () =>
    Namespace.use(async (namespace) => {
      await namespace.follow('install', { 600: '120' })
      const password = await namespace.run('kubectl exec epaxos-0 -- epaxos users add counter --roles write:count')
      const options = { user: 'counter', password, tls: { ca: await namespace.run('cat certs/ca.crt') } }
      const head = `const url = 'https://epaxos-clients:7000', options = ${JSON.stringify(options)}`
      const counting = namespace.runClient(head + COUNTER)
      await Promise.race([counting, namespace.until('kubectl exec epaxos-0 -- epaxos get count', /\d/)])
      let size = 3
      await assertMembers(namespace, size)
      for (const name of names) {
        console.log(`${new Date().toISOString()} seed ${seed}, ${namespace.name}: ${name}`)
        await OPERATIONS[name](namespace, size, random)
        if (name === 'grow') size = 5
        if (name === 'shrink') size = 3
        await assertMembers(namespace, size)
      }
      await namespace.run('kubectl exec tools -- touch /tmp/stop')
      console.log(`seed ${seed}: ${await counting}`)
      const { count, failures } = JSON.parse(await counting)
      assert.equal(failures, [])
      for (const pod of [0, 1, 2])
        assert.is(await namespace.run(`kubectl exec epaxos-${pod} -- epaxos get count`), String(count))
    }),
  )
}

test.run()
