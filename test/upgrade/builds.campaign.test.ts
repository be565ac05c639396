/** Real builds of this repository against each other. `EPAXOS_UPGRADES` is a regular expression for the titles. */
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync, renameSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FORMAT_VERSION, OLDEST_MEMBER_FORMAT, RELEASES } from '../../src/core/protocol/cluster-version.ts'
import { until } from '../live/cluster.ts'
import { copyWith, type Patch } from '../support/patches.ts'
import { requiring } from '../support/requirements.ts'
import { type Build, buildOf, type Program, programOf, WORKING_TREE } from './builds.ts'
import { BEFORE_RELEASES, RELEASE_COMMITS } from './commits.ts'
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
  return operator.step(async () => {
    features.formats = [features.formats[0], format]
    await operator.run(program, 'upgrade')
    for (const id of ALL) {
      const isUpgraded = async () => (await operator.cluster.status(id)).clusterVersion.format === format
      await until(`replica ${id} is upgraded`, isUpgraded)
    }
    features.formats = [format, format]
  })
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

scenario('chain: one cluster goes through every format', () => {
  const buildWith = (format: number) =>
    format === FORMAT_VERSION ? WORKING_TREE : buildOf(RELEASE_COMMITS[RELEASES[format] as string] as string)
  return Operator.use(buildWith(OLDEST_MEMBER_FORMAT), async (operator) => {
    const features = new Features(OLDEST_MEMBER_FORMAT)
    operator.features = features
    for (let format = OLDEST_MEMBER_FORMAT + 1; format <= FORMAT_VERSION; format++) {
      const { program } = buildWith(format)
      await operator.roll(ALL, program)
      await finalize(operator, features, program, format)
    }
    await operator.finishJobs()
  })
})

for (const [version, commit] of Object.entries(RELEASE_COMMITS)) {
  scenario(`rolling: from ${version} to the working tree, and back`, async () => {
    const release = buildOf(commit)
    assert.is((await release.loadSources<{ VERSION: string }>('consensus/base/version.ts')).VERSION, version)
    await rollingUpgrade(release, WORKING_TREE.program, FORMAT_VERSION)
  })

  scenario(`rolling: from ${version} to the next format`, () =>
    withPatched(NEXT, (next) => rollingUpgrade(buildOf(commit), next, NEXT_FORMAT)),
  )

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

/** Returns the entries of a data directory outside `lock/`, and the digest of each file. */
function contentsOf(data: string): string[] {
  const names = readdirSync(data, { recursive: true, encoding: 'utf8' }).filter((name) => !/^lock(\/|$)/.test(name))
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
    for (const id of ALL) {
      const before = contentsOf(path(id))
      const replica = operator.launch(id, other)
      await until('the replica exits', async () => replica.ended)
      const backup = await operator.attempt(other, 'restore', path('offline.backup'), '--from-survivor', path(id))
      for (const { code, stderr } of [
        await replica.exited(),
        backup,
        await operator.attempt(other, 'inspect', path(id)),
      ]) {
        assert.is(code, 3, stderr)
        assert.match(stderr, message)
      }
      assert.equal(contentsOf(path(id)), before)
    }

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
