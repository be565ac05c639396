import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import * as assert from 'uvu/assert'
import { Cli, PROGRAM, runCli, withFolder } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { suite } from '../../support/suite.ts'
import { until } from '../../support/until.ts'
import { allReadyAt } from '../../system/live/cluster.ts'

const test = suite('epaxos replica --restore')

test('a replica that may bootstrap restores a backup from standard output, and refuses any other state', () =>
  withFolder(async (cwd) => {
    const addresses = (await freePorts(4)).map((port) => `127.0.0.1:${port}`)
    const [peer = '', client = '', newPeer = '', newClient = ''] = addresses
    const url = `http://${client}`
    const options = { cwd, env: { EPAXOS_DATA: 'data', EPAXOS_CLIENT: client, EPAXOS_URL: url } }
    const member = ['--id', '0', '--peers', peer]
    const put = async (body: string) => assert.ok((await fetch(`${url}/kv/key`, { method: 'PUT', body })).ok)
    const backUp = (words: string) =>
      new Cli([`"$0" "$1" backup - ${words}`, process.execPath, PROGRAM], options, ['sh', '-c']).exited()
    const loseDisk = () => rmSync(join(cwd, 'data'), { recursive: true })
    let tokenFloor = ''
    /** Starts the replica, and resolves with the value that it has. It leaves the value `later`. */
    const valueWith = async (file: string, ...flags: string[]) => {
      const replica = new Cli(['replica', ...member, '--restore', file, ...flags], options)
      await allReadyAt([url])
      const value = await (await fetch(`${url}/kv/key`)).text()
      tokenFloor = await (await fetch(`${url}/kv/locks/`)).text()
      await put('later')
      await replica.kill()
      return value
    }
    const assertRefused = async (file: string, code: string) => {
      const replica = new Cli(['replica', ...member, '--restore', file], options)
      await until(() => replica.ended || replica.stderr.includes('"started"'), 'the replica to exit or start')
      assert.match(replica.stderr, `"code":"${code}"`)
      assert.is((await replica.exited()).code, 3)
    }

    const assertUsage = async (why: RegExp, ...flags: string[]) => {
      const replica = new Cli(['replica', ...member, ...flags], options)
      await until(() => replica.ended || replica.stderr.includes('"started"'), 'the replica to exit or start')
      assert.match(replica.stderr, why)
      assert.is((await replica.exited()).code, 2)
    }
    const higher = ['--token-floor', '50000']

    await assertUsage(/--token-floor requires --restore/, ...higher)
    const first = new Cli(['replica', ...member], options)
    await allReadyAt([url])
    await put('saved')
    const unwritable = await backUp('1< /dev/null')
    assert.is(unwritable.code, 4, unwritable.stderr)
    const final = await backUp('--final > whole')
    assert.equal([final.code, /writes +disabled/.test(final.stderr)], [0, true])
    await first.kill()
    const survivor = await runCli(['restore', 'last', '--from-survivor', 'data'], options)
    assert.is(survivor.code, 0, `EPAXOS_DATA must not count as --data: ${survivor.stderr}`)
    const unused = await runCli(['restore', 'other', '--from-survivor', 'data', ...higher], options)
    assert.equal([unused.code, /--token-floor requires --data/.test(unused.stderr)], [2, true])
    await assertRefused('whole', 'foreign_directory')

    loseDisk()
    writeFileSync(join(cwd, 'truncated'), readFileSync(join(cwd, 'whole')).subarray(0, -1))
    const truncated = await runCli(['replica', ...member, '--restore', 'truncated'], options)
    assert.equal([truncated.code, /is truncated/.test(truncated.stderr)], [4, true])

    writeFileSync(join(cwd, 'saved.gz'), gzipSync(readFileSync(join(cwd, 'whole'))))
    writeFileSync(join(cwd, 'saved.zst'), zstdCompressSync(readFileSync(join(cwd, 'whole'))))
    for (const [line, format] of [
      ['restore saved.gz --id 0 --replicas 1', 'gzip'],
      [`replica ${member.join(' ')} --restore saved.gz`, 'gzip'],
      ['inspect saved.zst', 'zstd'],
    ] as const) {
      assert.match((await runCli(line.split(' '), options)).stderr, `is compressed with ${format}: decompress it`)
    }

    for (const flags of [
      ['--join', peer],
      [...member, '--no-bootstrap'],
    ]) {
      const replica = new Cli(['replica', ...flags, '--restore', 'whole', ...higher], options)
      await until(() => /ignoring --restore.*waiting to be added/s.test(replica.stderr), 'the replica to wait')
      await replica.kill()
    }
    assert.is(await valueWith('whole'), 'saved', 'a directory in which a replica has only waited has no state')
    await assertRefused('last', 'foreign_directory')
    await assertRefused('absent', 'not_a_backup')
    assert.is(await valueWith('whole'), 'later', 'a restart keeps the writes since the restore')

    writeFileSync(join(cwd, 'data/restoring'), '')
    const floor = ['--token-floor', '500']
    assert.is(await valueWith('last', ...floor), 'saved', 'a restore that was interrupted at its last step starts over')
    assert.is(await valueWith('last'), 'later', 'a restart needs no floor')
    assert.is(tokenFloor, '500')
    await assertUsage(/current floor \(500\).*raise-tokens 50000/, '--restore', 'last', ...higher)
    await assertUsage(/current floor \(500\)/, '--restore', 'last', '--no-bootstrap', ...higher)
    const raising = new Cli(['replica', ...member, '--restore', 'last', ...floor], options)
    await allReadyAt([url])
    assert.is((await runCli(['raise-tokens', '50000'], options)).code, 0)
    await raising.kill('SIGTERM')
    for (const flags of [higher, floor]) assert.is(await valueWith('last', ...flags), 'later', 'the floor is reached')
    assert.is(tokenFloor, '50000')
    loseDisk()
    await valueWith('last', '--token-floor', '0')
    await assertUsage(/current floor \(0\)/, '--restore', 'last', ...higher)
    loseDisk()
    mkdirSync(join(cwd, 'data'))
    writeFileSync(join(cwd, 'data/.unfinished-restoring-0123456789ab'), '')
    assert.is(await valueWith('last'), 'saved', 'so does one that was interrupted at its first step')
    assert.is(tokenFloor, '1000000000000')

    const old = new Cli(['replica', ...member, '--restore', 'last'], options)
    const learnerFlags = ['--join', newPeer, '--client', newClient, '--data', 'joined', '--restore', 'last']
    const learner = new Cli(['replica', ...learnerFlags], options)
    await allReadyAt([url])
    const replaced = await runCli(['members', 'replace', '0', newPeer], options)
    assert.is(replaced.code, 0, replaced.stderr)
    await allReadyAt([`http://${newClient}`])
    await Promise.all([old.kill(), learner.kill()])
    loseDisk()
    renameSync(join(cwd, 'joined'), join(cwd, 'data'))
    await assertRefused('last', 'foreign_directory')
    assert.is(await valueWith('absent', '--no-bootstrap'), 'later', 'a replacement restarts, and needs no file')
  }))

test.run()
