/** Real builds of this repository against each other. `EPAXOS_UPGRADES` is a regular expression for the titles. */
import { createHash, randomUUID } from 'node:crypto'
import { readdirSync, readFileSync, renameSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FORMAT_VERSION, RELEASES } from '../../../src/core/protocol/cluster-version.ts'
import { Cli } from '../../support/cli.ts'
import { copyWith, type Patch } from '../../support/patches.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { isReadyAt, until } from '../live/cluster.ts'
import { type Build, buildOf, type Program, programOf, WORKING_TREE } from './builds.ts'
import { BEFORE_RELEASES, RELEASE_COMMITS, RELEASED, SUPPORTED_RELEASES } from './commits.ts'
import { connectRedis } from './directories.ts'
import { Features } from './features.ts'
import { NEXT, NEXT_FORMAT } from './next.ts'
import { Operator } from './operator.ts'

const test = suite('upgrades between real builds')

function scenario(title: string, body: () => Promise<void>): void {
  if (title.match(process.env.EPAXOS_UPGRADES ?? ''))
    requiring(test, 'git', 'packages of test/server/redis/applications')(title, body)
}

const ALL = [0, 1, 2]
const ALONE = ['--id', '0', '--replicas', '1']

/** The application never reads the result of this command, so only the replicas can notice the change. */
const OTHER_DECR: Patch = {
  file: 'store/commands/strings/strings.ts',
  from: 'run: (context) => add(context, -1),',
  to: 'run: (context) => add(context, -2),',
}

async function withPatched(patches: readonly Patch[], body: (program: Program) => Promise<void>): Promise<void> {
  const copy = copyWith(patches)
  try {
    await body(await programOf(copy))
  } finally {
    rmSync(copy, { recursive: true, force: true })
  }
}

function finalize(operator: Operator, features: Features, program: Program, format: number): Promise<void> {
  const connects = ALL.map((id) => () => connectRedis(operator.cluster.redisPort(id)))
  const upgrade = async () => {
    features.formats = [features.formats[0], format]
    await operator.run(program, 'upgrade')
    for (const id of ALL) {
      const isUpgraded = async () => (await operator.cluster.status(id)).clusterVersion.format === format
      await until(`replica ${id} is upgraded`, isUpgraded)
    }
    features.formats = [format, format]
  }
  // The early releases refuse commands during a change of epoch, which fails an open transaction.
  return operator.step(format < 17 ? upgrade : () => features.watchDuring(connects, upgrade))
}

/**
 * Upgrades all replicas, rolls all back, upgrades them again, and finalizes the upgrade to this format. What the new
 * features then write must reach a member through its journal, its own checkpoint, and that of a peer.
 */
function rollingUpgrade(from: Build, to: Program, format: number): Promise<void> {
  return Operator.use(from, async (operator) => {
    const { cluster } = operator
    const path = (name: string) => join(cluster.folder, name)
    const { format: oldFormat } = (await cluster.status(0)).clusterVersion
    const features = new Features(oldFormat)
    operator.features = features
    await operator.roll(ALL, to)
    // A backup takes a checkpoint, so replica 0 restarts from a checkpoint of the other build, each way.
    await operator.run(to, 'backup', path('new.backup'))
    await operator.run(from.program, 'restore', path('new.backup'), '--data', path('restored'), ...ALONE)
    await operator.roll(ALL, from.program)
    await operator.run(from.program, 'backup', path('old.backup'))
    await operator.roll(ALL, to)

    await finalize(operator, features, to, format)
    await operator.step(async () => {
      await cluster.stop(1, 'SIGKILL')
      await operator.start([1], to)
    })
    await operator.step(async () => {
      await cluster.stop(2, 'SIGKILL')
      await operator.outlast()
      await operator.start([2], to)
    })
    await Promise.all(ALL.map((id) => cluster.stop(id, 'SIGKILL')))
    await operator.start(ALL, to)
    await operator.finishJobs()
  })
}

test('the commit of each release is recorded in commits.ts', () => {
  for (const version of Object.values(RELEASES)) assert.ok(version in RELEASE_COMMITS, `${version} has no commit`)
})

/** Fails unless each command that opens the data directory refuses it, and leaves it unchanged. */
async function assertDirectoryRefused(
  operator: Operator,
  data: string,
  other: Program,
  message: RegExp,
): Promise<void> {
  const before = contentsOf(data)
  const [peer, client] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
  for (const line of [
    ['replica', '--join', peer, '--client', client, '--data', data],
    ['restore', `${data}.backup`, '--from-survivor', data],
    ['inspect', data],
  ]) {
    const { code, stderr } = await operator.attempt(other, ...line)
    assert.is(code, 3, stderr)
    assert.match(stderr, message)
  }
  assert.equal(contentsOf(data), before)
}

/** Adds a learner that has run each of these programs in turn, waits until it serves a read, and removes it. */
async function addLearner(operator: Operator, programs: readonly Program[]): Promise<void> {
  const [peer, client] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string]
  const data = join(operator.cluster.folder, `learner-${peer.replace(':', '-')}`)
  for (const [at, program] of programs.entries()) {
    const learner = new Cli(['replica', '--join', peer, '--client', client, '--data', data], {}, program)
    try {
      await until('the learner waits', async () => learner.ended || learner.stderr.includes('waiting to be added'))
      assert.not(learner.ended, learner.stderr)
      if (at < programs.length - 1) continue
      await operator.run(program, 'inspect', data)
      await operator.run(program, 'put', 'joined', peer)
      await operator.run(program, 'members', 'add', peer)
      await until('the learner is a member', () => isReadyAt(`http://${client}`))
      assert.is(await (await fetch(`http://${client}/kv/joined`)).text(), peer)
    } finally {
      learner.process.kill('SIGTERM')
      await learner.exited()
    }
  }
  await operator.run(WORKING_TREE.program, 'members', 'remove', peer)
  await operator.cluster.allReady()
}

/** The releases that have no rolling upgrade to the working tree. */
const DISTANT_RELEASES = RELEASED.filter((release) => !SUPPORTED_RELEASES.includes(release))

scenario('chain: one cluster goes through every release, and finalizes each upgrade', () => {
  const [first, ...later] = RELEASED.map(({ format, commit }) => ({ format, build: buildOf(commit) }))
  const { format: firstFormat, build: firstBuild } = first as (typeof later)[number]
  return Operator.use(firstBuild, async (operator) => {
    const features = new Features(firstFormat)
    operator.features = features
    for (const { format, build } of [...later, { format: FORMAT_VERSION, build: WORKING_TREE }]) {
      await operator.roll(ALL, build.program)
      await finalize(operator, features, build.program, format)
      // A backup takes a checkpoint. Without one in the new format, 0.6.0 refuses the directory.
      for (const id of ALL) {
        const file = join(operator.cluster.folder, `${randomUUID()}.backup`)
        await operator.run(build.program, 'backup', file, '--url', operator.cluster.url(id))
      }
    }
    await operator.finishJobs()
  })
})

for (const { release: version, format, commit } of DISTANT_RELEASES) {
  scenario(`restart: all members go from ${version} to the working tree, and back; none goes alone`, () => {
    const [release, { program }] = [buildOf(commit), WORKING_TREE]
    return Operator.use(release, async (operator) => {
      const { cluster } = operator
      const features = new Features(format)
      operator.features = features
      const restartAll = async (next: Program) => {
        await operator.step(() => operator.run(program, 'put', 'key', 'value'))
        await operator.stop(ALL)
        await operator.start(ALL, next)
      }

      await operator.stop([1])
      operator.launch(1, program)
      for (const id of ALL) {
        const isLogged = async () =>
          cluster.process(id).stderr.includes('stop all members, and start them on the newer')
        await until(`replica ${id} logs the remedy`, isLogged)
      }
      await operator.run(release.program, 'put', 'key', 'without replica 1')
      assert.not(await cluster.isReady(1))
      await operator.stop([1])
      await operator.start([1], release.program)

      await restartAll(program)
      // The older release then starts from a checkpoint of the working tree.
      await operator.run(program, 'backup', join(cluster.folder, 'new.backup'))
      await restartAll(release.program)
      await restartAll(program)
      await operator.step(() => addLearner(operator, [release.program, program]))

      // Replica 2 misses the upgrade.
      await operator.stop([2])
      features.formats = [format, FORMAT_VERSION]
      await operator.run(program, 'upgrade', '--force')
      await operator.start([2], program)
      await finalize(operator, features, program, FORMAT_VERSION)
      await Promise.all(ALL.map((id) => cluster.stop(id, 'SIGKILL')))
      await operator.start(ALL, program)
      await operator.finishJobs()
    })
  })
}

for (const { release: version, format, commit } of SUPPORTED_RELEASES) {
  scenario(`learners: of ${version} and of the working tree join during a rolling upgrade`, () => {
    const [release, { program }] = [buildOf(commit), WORKING_TREE]
    return Operator.use(release, async (operator) => {
      await operator.step(() => addLearner(operator, [release.program, program]))
      await operator.roll([0], program)
      await operator.step(() => addLearner(operator, [release.program]))
      await operator.step(() => addLearner(operator, [program, release.program]))
    })
  })

  scenario(`rolling: from ${version} to the working tree, and back`, async () => {
    const release = buildOf(commit)
    assert.is((await release.loadSources<{ VERSION: string }>('consensus/base/version.ts')).VERSION, version)
    await rollingUpgrade(release, WORKING_TREE.program, FORMAT_VERSION)
  })

  if (format === FORMAT_VERSION) {
    scenario(`rolling: from ${version} to the next format`, () =>
      withPatched(NEXT, (next) => rollingUpgrade(buildOf(commit), next, NEXT_FORMAT)),
    )
  }

  scenario(`control: the upgrade from ${version} fails if a command has another effect in the same format`, () =>
    withPatched([OTHER_DECR], async (changed) => {
      const outcome = await rollingUpgrade(buildOf(commit), changed, FORMAT_VERSION).then(() => 'it passed', String)
      assert.match(outcome, /replica 0 has ended:.*replay_mismatch/s, outcome)
    }),
  )
}

scenario('migration: from format 12 through a final backup, and its rollback', () => {
  const [old, { program }] = [buildOf(BEFORE_RELEASES), WORKING_TREE]
  return Operator.use(old, async (operator) => {
    const path = (name: string | number) => join(operator.cluster.folder, `${name}`)
    await operator.step(() => operator.run(old.program, 'backup', path('final.backup'), '--final'), {
      endsWrites: true,
    })
    const beforeMigration = structuredClone(operator.acknowledged)
    assert.ok(beforeMigration.added.length > beforeMigration.completed.length, 'the backup has unfinished jobs')

    await operator.stop(ALL)
    for (const id of ALL) {
      renameSync(path(id), path(`old-${id}`))
      await operator.run(
        program,
        'restore',
        path('final.backup'),
        '--data',
        path(id),
        '--id',
        `${id}`,
        '--replicas',
        '3',
      )
    }
    await operator.start(ALL, program)
    await operator.check()
    await operator.finishJobs()

    await operator.stop(ALL)
    for (const id of ALL) {
      rmSync(path(id), { recursive: true })
      renameSync(path(`old-${id}`), path(id))
    }
    operator.acknowledged = beforeMigration
    await operator.start(ALL, old.program)
    await operator.check()
    await operator.run(old.program, 'resume')
    await operator.finishJobs()
  })
})

/** Returns the entries of a data directory, and the digest of each file, without its locks and those of LMDB. */
function contentsOf(data: string): string[] {
  const isLock = (name: string) => /^lock(\/|$)|\/lock\.mdb$/.test(name)
  const names = readdirSync(data, { recursive: true, encoding: 'utf8' }).filter((name) => !isLock(name))
  const digestOf = (path: string) =>
    statSync(path).isFile() ? createHash('sha256').update(readFileSync(path)).digest('hex') : ''
  return names.sort().map((name) => `${name} ${digestOf(join(data, name))}`)
}

/** Starts another program in place of a member: on its directory, and on an empty one. Then the member returns. */
function assertRefused(own: Build, other: Program, message: RegExp): Promise<void> {
  return Operator.use(own, async (operator) => {
    const { cluster } = operator
    const path = (name: string | number) => join(cluster.folder, `${name}`)
    await operator.step(() => operator.run(own.program, 'backup', path('online.backup')))
    await operator.stop(ALL)
    for (const id of ALL) await assertDirectoryRefused(operator, path(id), other, message)

    // Replica 1 has a peer with a lower id and one with a higher id, so each build both dials and accepts.
    renameSync(path(1), path('aside'))
    const replicas = ALL.map((id) => operator.launch(id, id === 1 ? other : own.program))
    for (const [id, replica] of replicas.entries())
      await until(`replica ${id} logs the refusal`, async () =>
        replica.stderr.includes('incompatible protocol version'),
      )
    await until('the majority is ready', () => cluster.isReady(0))
    await operator.run(own.program, 'put', 'key', 'value')
    assert.not(await cluster.isReady(1))

    await operator.stop([1])
    rmSync(path(1), { recursive: true })
    renameSync(path('aside'), path(1))
    await operator.start([1], own.program)
    await operator.check()
  })
}

scenario('refusal: the working tree leaves the directories of format 12 unchanged, and gets no link', () =>
  assertRefused(buildOf(BEFORE_RELEASES), WORKING_TREE.program, /has format 12, .* final backup/),
)

scenario('refusal: a build of format 12 leaves newer directories unchanged, and gets no link', () =>
  assertRefused(WORKING_TREE, buildOf(BEFORE_RELEASES).program, /a newer version/),
)

test.run()
