/** The parts of the campaign. Every program takes its seed from `EPAXOS_SEED`. */
import { existsSync } from 'node:fs'
import type { Part, Step } from './campaign.ts'

const tests = (args: readonly string[], env = {}): Step => ({ program: 'test/run.ts', args, env })

const ALL_TIERS = ['--tiers', 'fast,slow,campaign']

/** Uses the engine that the variable names. Without it, the part starts its own, which needs cgroup v1. */
function onEngine(name: string, variable: string, summary: string): Part {
  const step = tests(['--tiers', 'campaign', `test/system/deploy/${name}`, '--jobs', '1', '--timeout', '3000'])
  if (process.env[variable] || !existsSync('/sys/fs/cgroup/memory/tasks'))
    return { name, summary, variable, steps: [step] }
  return { name, summary, steps: [{ ...step, launcher: ['test/system/deploy/engines/run.sh', name, 'node'] }] }
}

export const PARTS: readonly Part[] = [
  {
    name: 'seeds',
    summary: 'the simulator, over 200 fresh seeds',
    steps: [{ program: 'test/verify/simulator/main.ts', args: ['--seeds', '200'] }],
  },
  {
    name: 'volume',
    summary: 'randomized tests at volume 4, and every case of the tests that sample',
    steps: [
      tests([...ALL_TIERS, '--containing', 'import .*\\b(reduced|rounds|some)\\b.*/volumes'], { EPAXOS_VOLUME: '4' }),
    ],
  },
  {
    name: 'long',
    summary: 'long scenarios with real processes, and the long forms of tests that the gate runs briefly',
    steps: [
      tests(
        ['--tiers', 'slow', '--containing', 'EPAXOS_(ROLLING_RESTARTS|UPDATE_SECONDS|LIST_MB)', '--timeout', '2400'],
        {
          EPAXOS_ROLLING_RESTARTS: '20',
          EPAXOS_UPDATE_SECONDS: '60',
          EPAXOS_LIST_MB: '100',
        },
      ),
      tests([
        '--tiers',
        'campaign',
        'copies',
        'examples-sqlite',
        'final-backup',
        'maelstrom',
        'one-line',
        'nat.campaign',
      ]),
      // It runs alone: a replica takes a command that gets too little CPU for a process pause, and drops its clients.
      tests(['--tiers', 'campaign', 'long-commands']),
      tests(['clocks-apart', '--timeout', '2400'], { EPAXOS_VOLUME: '100' }),
    ],
  },
  {
    name: 'leaks',
    summary: 'the check for leaks with twenty times the repetitions, full caches and expiring sessions',
    steps: [tests(['test/system/leaks/', '--timeout', '3600'], { EPAXOS_VOLUME: '20' })],
  },
  {
    name: 'soak',
    summary: 'three replicas and a follower under a mixed load for an hour, with level memory, descriptors and disk',
    steps: [{ program: 'test/system/soak/main.ts', args: [] }],
  },
  {
    name: 'time-limits',
    summary: 'limits on elapsed and CPU time, one file at a time; it needs an idle machine',
    steps: [
      tests([...ALL_TIERS, '--containing', 'import .*/time-limits', '--jobs', '1', '--alone'], {
        EPAXOS_TIME_LIMITS: '1',
      }),
    ],
  },
  {
    name: 'mutants',
    summary: 'deliberate defects, each of which a checker must detect',
    steps: [
      tests(['--tiers', 'campaign', 'test/verify/mutants/']),
      { program: 'test/verify/mutants/main.ts', args: [] },
    ],
  },
  {
    name: 'proof',
    summary: 'the proofs with three seeds of Z3, with cvc5, and through mypyvy if MYPYVY names a checkout',
    steps: [
      { program: 'proof/main.ts', args: ['--seeds', '3'] },
      { program: 'proof/main.ts', args: ['--cvc5'] },
      tests(['--tiers', 'campaign', 'test/verify/proof/quorums']),
      { program: 'test/verify/proof/mypyvy/main.ts', args: [] },
    ],
  },
  {
    name: 'chaos',
    summary: 'real clusters under faults, without and with membership changes',
    steps: [
      tests(['--tiers', 'campaign', 'test/system/chaos/']),
      { program: 'test/system/chaos/main.ts', args: ['--minutes', '2'] },
      { program: 'test/system/chaos/main.ts', args: ['--minutes', '1', '--members'] },
      {
        // The step fails if uWebSockets.js does not load.
        launcher: ['.ci/with-uws', 'node'],
        program: 'test/system/chaos/main.ts',
        args: ['--minutes', '2', '--server', 'uws', '--journal', 'lmdb'],
      },
    ],
  },
  {
    name: 'flood',
    summary: 'crowds of clients in virtual time, and against full replicas in cgroups of 1 GiB',
    steps: [
      { program: 'test/system/flood/simulated/main.ts', args: ['--seeds', '200'] },
      { program: 'test/system/flood/main.ts', args: [] },
    ],
  },
  {
    name: 'builds',
    summary: 'ordinary applications against the last release, on a normal and a slow disk; it needs an idle machine',
    steps: [{ program: 'bench/run.ts', args: ['builds'] }],
  },
  {
    name: 'power',
    summary: 'power cuts and failed writes under a real kernel, on ext4, XFS and btrfs',
    steps: [{ program: 'test/system/power/main.ts', args: [] }],
  },
  {
    name: 'benchmarks',
    summary: 'smoke runs of every benchmark, and of `epaxos bench`',
    steps: [tests(['--tiers', 'campaign', 'test/project/bench/', 'test/cli/bench'])],
  },
  {
    name: 'applications',
    summary: 'all Redis applications and queues, including those in PHP, Ruby and Python',
    steps: [
      tests([...ALL_TIERS, 'test/server/redis/applications/', '--jobs', '2', '--timeout', '1800'], {
        EPAXOS_APPLICATIONS: '.',
      }),
    ],
  },
  {
    name: 'backlogs',
    summary: 'real queues whose backlog needs one long command, directly and behind HAProxy',
    steps: [tests(['--tiers', 'campaign', 'test/system/backlogs/', '--timeout', '3600'])],
  },
  {
    name: 'disks',
    summary: 'full clusters on ext4 and XFS volumes of 512 MiB, with both journals; it needs root',
    steps: [tests(['--tiers', 'campaign', 'test/system/live/volumes/', '--timeout', '3600'])],
  },
  {
    name: 'system-calls',
    summary: 'each call into the file system fails once: in starts, checkpoints, epoch changes, catch-ups and joins',
    steps: [tests(['--tiers', 'campaign', 'test/consensus/node/system-calls/', '--timeout', '3600'])],
  },
  {
    name: 'failover',
    summary: 'the recipes of docs/failover.md, with real clients and workers under nine events, beside Redis',
    steps: [{ program: 'test/system/failover/main.ts', args: [] }],
  },
  {
    name: 'upgrades',
    summary: 'the procedures of docs/upgrade.md between builds of real commits, and the tarballs in empty projects',
    steps: [
      tests([
        '--tiers',
        'campaign',
        'test/system/upgrade/builds',
        'test/project/packaging/pack',
        '--jobs',
        '1',
        '--timeout',
        '3600',
      ]),
    ],
  },
  {
    name: 'formats',
    summary: 'the store in the format of each release, against the store of that release',
    steps: [tests(['--tiers', 'campaign', 'test/system/upgrade/commands'])],
  },
  {
    name: 'shards',
    summary: 'the recipes of docs/shards.md, with real cluster clients on two shards under five events',
    steps: [{ program: 'test/system/failover/main.ts', args: ['--shards'] }],
  },
  onEngine('docker', 'TEST_DOCKER_HOST', 'the image and the Compose file, on Docker'),
  onEngine('kubernetes', 'TEST_KUBECONFIG', 'the Helm chart and the operations of docs/kubernetes.md'),
  onEngine('systemd', 'TEST_SYSTEMD_PID', 'the unit, on systemd'),
  {
    name: 'platforms',
    summary: 'the README and the fast tier under Wine, a Windows member, and a data directory on FUSE',
    steps: [tests(['--tiers', 'campaign', 'test/system/platforms/', '--timeout', '3600'])],
  },
  {
    name: 'runtimes',
    summary: 'the package on Bun, Deno and workerd, and bundled by webpack',
    steps: [tests(['--tiers', 'campaign', 'test/system/runtimes/'])],
  },
  {
    name: 'firefox',
    summary: 'a tour of the dashboard and the playground in Firefox',
    steps: [tests(['--tiers', 'campaign', 'test/tools/firefox/'])],
  },
  {
    name: 'go',
    summary: 'the binding of examples/go on wazero, and mutants of the engine against its test vectors',
    steps: [tests(['--tiers', 'campaign', 'test/core/engine/'])],
  },
  {
    name: 'kvrocks',
    summary: 'import from Kvrocks, and export to it',
    steps: [tests(['--tiers', 'campaign', 'test/cli/migrate/'])],
  },
  {
    name: 'lua',
    summary: 'the build of Lua from source, which must give the committed bytes',
    steps: [tests(['--tiers', 'campaign', 'scripting/lua/build'])],
  },
  {
    name: 'reference',
    summary: 'the API reference, which must list every export',
    steps: [tests(['--tiers', 'campaign', 'test/project/docs/reference'])],
  },
  {
    name: 'histories',
    summary: 'the linearizability checker, on recorded histories with known verdicts',
    variable: 'EPAXOS_HISTORIES',
    steps: [tests(['--tiers', 'campaign', 'test/verify/linearizability/'])],
  },
]
