import { mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { PROGRAM } from '../../support/cli.ts'
import { requiring } from '../../support/requirements.ts'
import { suite } from '../../support/suite.ts'
import { EXTRACT_PREVIOUS, pathOf } from './files.ts'
import { recipe, shell, untilOutput } from './shell.ts'

const test = suite('the image and the Compose file, on Docker')
const onDocker = requiring(test, 'TEST_DOCKER_HOST')

const PROJECT = `epaxos-test-${process.pid}`
const COMPOSE = 'docker compose --file deploy/compose.yaml'
const env = {
  DOCKER_HOST: process.env.TEST_DOCKER_HOST ?? '',
  DOCKER_CONTEXT: '',
  COMPOSE_PROJECT_NAME: PROJECT,
  EPAXOS_SECRET: 'a-secret-of-the-test',
}
const cwd = mkdtempSync(join(tmpdir(), 'epaxos-docker-'))
symlinkSync(pathOf('.'), join(cwd, 'deploy'))
const run = (script: string) => shell(script, { cwd, env })

test.after(async () => {
  if (env.DOCKER_HOST !== '') await run(`docker rm --force --volumes ${PROJECT}; ${COMPOSE} down --volumes --timeout 1`)
  rmSync(cwd, { recursive: true })
})

onDocker('the image has the versions of the lock file, and no development packages', async () => {
  type Packages = Record<string, { version: string; dev?: boolean }>
  const locked: Packages = JSON.parse(readFileSync(pathOf('../package-lock.json'), 'utf8')).packages
  const text = await run('docker run --rm --entrypoint cat epaxos /opt/epaxos/node_modules/.package-lock.json')
  const installed: Packages = JSON.parse(text).packages
  assert.ok('node_modules/lmdb' in installed)
  for (const [path, { version }] of Object.entries(installed))
    assert.equal([locked[path]?.version, locked[path]?.dev], [version, undefined], path)
})

onDocker('Compose starts three replicas, which serve HTTP and Redis clients on the host, with TLS', async () => {
  await run(recipe('deploy', 'compose'))
  assert.is((await run(recipe('deploy', 'status'))).match(/:7000 +yes/g)?.length, 3)
  const commands = `AUTH ${env.EPAXOS_SECRET}\\r\\nSET greeting hello\\r\\nQUIT\\r\\n`
  const redis = 'openssl s_client -quiet -verify_return_error -CAfile ca.crt -connect 127.0.0.1:6401'
  assert.is(await run(`printf '${commands}' | ${redis}`), '+OK\r\n+OK\r\n+OK')
  assert.is(await run(`${PROGRAM} get greeting --url https://127.0.0.1:7002 --tls-ca ca.crt`), 'hello')
  await run(`${COMPOSE} up --wait --force-recreate`)
  assert.is(await run(`${PROGRAM} get greeting --url https://127.0.0.1:7003 --tls-ca ca.crt`), 'hello')
})

onDocker('a running container serves again after its IP address has changed', async () => {
  const [network, container] = [`${PROJECT}_default`, `${PROJECT}-c-1`]
  const address = () =>
    run(`docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' ${container}`)
  const before = await address()
  // Another container takes the old address.
  await run(`docker network disconnect ${network} ${container}
    docker run --detach --name ${PROJECT} --network ${network} --no-healthcheck --entrypoint sleep epaxos infinity
    docker network connect --alias c ${network} ${container}`)
  assert.is.not(await address(), before)
  await untilOutput(() => run(`docker exec ${container} epaxos get greeting`), /^hello$/)
})

onDocker('the image creates a backup from the volume of a survivor', async () => {
  await run(`${COMPOSE} stop`)
  const output = await run(`${COMPOSE} run --rm a restore /tmp/last.backup --from-survivor /data`)
  assert.match(output, /last.backup: the state of \/data/)
})

onDocker('an upgrade of the Compose file of 0.6.0 leaves TLS off', async () => {
  const url = '--url http://127.0.0.1:7001'
  await run(`${COMPOSE} down --volumes --timeout 1; ${EXTRACT_PREVIOUS}
    sed -i 's|image: epaxos|image: registry.example.org/epaxos:previous|' previous/deploy/compose.yaml
    docker compose --file previous/deploy/compose.yaml up --wait
    ${PROGRAM} put greeting old ${url}
    ${COMPOSE} up --wait`)
  assert.is(await run(`${PROGRAM} get greeting ${url}`), 'old')
  assert.is((await run(recipe('deploy', 'status'))).match(/http:\/\/[abc]:7000 +yes/g)?.length, 3)
})

test.run()
