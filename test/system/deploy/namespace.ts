import { randomBytes } from 'node:crypto'
import { symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PROGRAM, withFolder } from '../../support/cli.ts'
import { pathOf } from './files.ts'
import { recipe, shell, untilOutput } from './shell.ts'

/** Several releases must fit on a node with two cores. */
const SMALL = { resources: { requests: { cpu: '50m', memory: '128Mi' } }, env: { EPAXOS_WARM_UP_MS: '0' } }

/** The change to a recipe with which it installs a cluster of one member. */
export const ONE_POD = { 'replicas=3': 'replicas=1,initialMembers=1,minReadySeconds=0' }

/** The change to the recipe `install` with which it waives TLS. */
export const NO_TLS = { 'tlsSecretName=epaxos-tls': 'tls=false' }

/** Only an install gets the values of the test, so an upgrade must keep them by itself. */
const HELM = 'helm() { [ "$1" != install ] || set -- "$@" --values values.json; command helm "$@"; }'

/** The claim `backups`, and the pod `tools`, which mounts it and runs the clients. */
const TOOLS = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: tools}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
  volumes:
    - {name: backups, persistentVolumeClaim: {claimName: backups}}
    - {name: tls, secret: {secretName: epaxos-tls}}
  containers:
    - name: tools
      image: registry.example.org/epaxos:0.8.0
      command: [sleep, infinity]
      workingDir: /opt/epaxos
      env:
        - {name: EPAXOS_SECRET, valueFrom: {secretKeyRef: {name: epaxos, key: secret}}}
        - {name: NODE_EXTRA_CA_CERTS, value: /tls/ca.crt}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: backups, mountPath: /backups}, {name: tls, mountPath: /tls}]
`

/** Increments a counter at `url`, with `options`, until /tmp/stop exists. Each result must exceed the last by one. */
export const COUNTER = `
import { existsSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'

const db = await connect(url, options)
const failures = []
let count = 0
let slowestMs = 0
while (!existsSync('/tmp/stop')) {
  const startedMs = Date.now()
  try {
    const value = await db.increment('count')
    if (value !== count + 1) failures.push(value + ' after ' + count)
    count = value
  } catch (error) {
    failures.push(new Date().toISOString() + ' ' + error.message)
  }
  slowestMs = Math.max(slowestMs, Date.now() - startedMs)
  await pause(100)
}
await db.close()
console.log(JSON.stringify({ count, failures, slowestMs }))`

/** A Kubernetes namespace with the cluster secret and the certificates, and the working directory of its operator. */
export class Namespace {
  readonly name = `test-${randomBytes(3).toString('hex')}`
  readonly #folder: string

  private constructor(folder: string) {
    this.#folder = folder
    symlinkSync(pathOf('.'), join(folder, 'deploy'))
    symlinkSync(PROGRAM, join(folder, 'epaxos'))
    this.setValues({})
    this.write('tools.yaml', TOOLS)
  }

  /** Runs `body` in a new namespace, and deletes it. After a failure, it first prints the logs of the pods. */
  static use(body: (namespace: Namespace) => Promise<void>): Promise<void> {
    return withFolder(async (folder) => {
      const namespace = new Namespace(folder)
      const { name } = namespace
      await namespace.run(`kubectl --kubeconfig "$TEST_KUBECONFIG" config view --flatten > config
        kubectl config set-context --current --namespace ${name}
        kubectl create namespace ${name}`)
      try {
        await namespace.run(`kubectl label namespace ${name} pod-security.kubernetes.io/enforce=restricted`)
        await namespace.follow('secret')
        await namespace.follow('certificate')
        await namespace.follow('certificate', { 'release=epaxos': 'release=restored' })
        await namespace.until('kubectl apply --filename tools.yaml', /pod/)
        await namespace.run('kubectl wait pod tools --for condition=Ready --timeout 3m')
        await body(namespace)
      } catch (error) {
        const logs = 'kubectl get pods; kubectl logs --selector app.kubernetes.io/name --prefix --tail 25'
        console.log(error, await namespace.run(logs).catch(String))
        throw error
      } finally {
        await namespace.run(`kubectl delete namespace ${name} --wait=false`)
      }
    })
  }

  write(file: string, text: string): void {
    writeFileSync(join(this.#folder, file), text)
  }

  /** Sets the values that later installs get, in addition to those that the page sets. */
  setValues(values: object): void {
    this.write('values.json', JSON.stringify({ ...SMALL, ...values }))
  }

  run(script: string): Promise<string> {
    const env = { KUBECONFIG: join(this.#folder, 'config'), PATH: `${this.#folder}:${process.env.PATH}` }
    return shell(`${HELM}\n${script.replace(/\.default\b/g, `.${this.name}`)}`, { cwd: this.#folder, env })
  }

  /** Runs a recipe of docs/kubernetes.md, after replacing each key of `changes` in it by its value. */
  follow(name: string, changes: Readonly<Record<string, string>> = {}): Promise<string> {
    const text = recipe('kubernetes', name)
    const words = Object.keys(changes)
    for (const word of words) if (!text.includes(word)) throw new Error(`${word} not found in the recipe ${name}`)
    return this.run(
      words.length === 0 ? text : text.replace(new RegExp(words.join('|'), 'g'), (word) => `${changes[word]}`),
    )
  }

  until(script: string, pattern: RegExp): Promise<string> {
    return untilOutput(() => this.run(script), pattern)
  }

  /** Runs a module in the pod `tools`, for the release `epaxos`. It can use `connect` of the client library. */
  async runClient(program: string): Promise<string> {
    // kube-proxy routes a Service up to a second after Helm has seen its pods ready.
    await this.until("kubectl exec tools -- timeout 2 bash -c ': </dev/tcp/epaxos-clients/7000 && echo open'", /open/)
    const head = "import { connect } from 'epaxos/client'"
    return this.run(`kubectl exec -i tools -- node --input-type module <<'END'\n${head}\n${program}\nEND`)
  }

  /** Resolves with a field of each pod of a release. */
  async fields(release: string, path: string): Promise<string[]> {
    const pods = `--selector app.kubernetes.io/instance=${release}`
    return (await this.run(`kubectl get pods ${pods} --output 'jsonpath={.items[*].${path}}'`)).split(' ')
  }
}
