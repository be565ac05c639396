import * as assert from 'uvu/assert'
import { requiring } from '../../support/requirements.ts'
import { suite } from '../../support/suite.ts'
import { rejects } from '../../support/throws.ts'
import { EXTRACT_PREVIOUS } from './files.ts'
import { COUNTER, Namespace } from './namespace.ts'

const test = suite('an upgrade of the chart of 0.8.0 without TLS')

const UPGRADE = 'helm upgrade epaxos deploy/chart --reset-then-reuse-values --set'

requiring(test, 'TEST_KUBECONFIG')('no call fails, members can be added, and TLS needs a stop of all pods', () =>
  Namespace.use(async (namespace) => {
    const healthy = (scheme: string) =>
      namespace.until('kubectl exec epaxos-0 -- epaxos status --check', new RegExp(`${scheme}://`))
    await namespace.run(EXTRACT_PREVIOUS)
    await namespace.follow('install', {
      'deploy/chart': 'previous/deploy/chart',
      'epaxos:0.8.0': 'epaxos:previous',
      'tlsSecretName=epaxos-tls,': 'tls=false,',
    })
    const options = "{ secret: process.env.EPAXOS_SECRET.trim() }, url = 'http://epaxos-clients:7000'"
    const counting = namespace.runClient(`const options = ${options}${COUNTER}`)
    await Promise.race([counting, namespace.until('kubectl exec epaxos-0 -- epaxos get count', /\d/)])
    await healthy('http')
    await namespace.follow('upgrade')
    await healthy('http')
    await namespace.follow('finalize')
    const images = await namespace.fields('epaxos', 'spec.containers[0].image')
    assert.equal(images, Array(3).fill('registry.example.org/epaxos:next'))
    await rejects(namespace.run(`${UPGRADE} tls=true,tlsSecretName=epaxos-tls`), /a rollout cannot switch TLS/)
    await healthy('http')
    await namespace.follow('discard')
    await namespace.follow('replace')
    await namespace.follow('grow')
    await healthy('http')
    await namespace.run('kubectl exec tools -- touch /tmp/stop')
    console.log(await counting)
    const { count, failures } = JSON.parse(await counting)
    assert.equal(failures, [])

    await namespace.run(`${UPGRADE} replicas=0
      kubectl wait statefulset epaxos --for 'jsonpath={.status.replicas}=0' --timeout 2m
      ${UPGRADE} tls=true,tlsSecretName=epaxos-tls,replicas=5`)
    await healthy('https')
    assert.is(await namespace.run('kubectl exec epaxos-4 -- epaxos get count'), String(count))
    await rejects(namespace.run(`${UPGRADE} tls=false,tlsSecretName=`), /a rollout cannot switch TLS/)
  }),
)

test.run()
