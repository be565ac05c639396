import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { resolveOptions } from '../../../src/consensus/node/options.ts'
import { cgroupMemoryLimit } from '../../../src/consensus/system/cgroups.ts'
import { defaultMemoryLimit, MAX_MEMORY_LIMIT_BYTES, memoryShares } from '../../../src/consensus/system/memory.ts'
import { KeyValueMachine } from '../../../src/store/key-value/machine.ts'

const test = suite('the memory of a replica')

const MIB = 2 ** 20

function defaultsFor(availableMemoryBytes: number, more = {}) {
  const machine = new KeyValueMachine()
  return resolveOptions({ id: 0, peers: ['127.0.0.1:1'], durability: 'memory', machine, availableMemoryBytes, ...more })
}

test('the default limit is at least 256 MiB in 1 GiB, and 1,700 MiB in 4 GiB', () => {
  assert.ok(defaultsFor(1024 * MIB).defaultMemoryLimitBytes >= 256 * MIB)
  assert.ok(defaultsFor(4096 * MIB).defaultMemoryLimitBytes >= 1700 * MIB)
})

test('the state with its reserve, one command, the sessions and the budget fit, and leave nothing unused', () => {
  for (const maxCommandMemoryBytes of [16 * MIB, 128 * MIB, 256 * MIB]) {
    for (let available = 768 * MIB; available <= 16_384 * MIB; available += 37 * MIB) {
      const limit = defaultMemoryLimit(available, maxCommandMemoryBytes)
      const { budgetBytes, sessionBytes } = memoryShares(available)
      const sum = 1.5 * (limit + limit / 8) + 150 * MIB + maxCommandMemoryBytes + sessionBytes + budgetBytes
      assert.ok(sum <= available && (sum > available - 2 * MIB || limit === MAX_MEMORY_LIMIT_BYTES), `${available}`)
    }
    const { defaultMemoryLimitBytes } = defaultsFor(1024 * MIB, { maxCommandMemoryBytes })
    assert.is(defaultMemoryLimitBytes, defaultMemoryLimit(1024 * MIB, maxCommandMemoryBytes))
  }
})

test('the default limit is positive on a tiny machine, and never above what the store can address', () => {
  assert.is(defaultsFor(128 * MIB).defaultMemoryLimitBytes, 32 * MIB)
  assert.is(defaultsFor(2 ** 40).defaultMemoryLimitBytes, MAX_MEMORY_LIMIT_BYTES)
})

function limitWith(groups: string, mounts: readonly string[], files: Record<string, string>): number {
  const all: Record<string, string> = {
    ...files,
    '/proc/self/cgroup': groups,
    '/proc/self/mountinfo': mounts.join('\n'),
  }
  return cgroupMemoryLimit((path) => all[path] ?? null)
}

const V2 = '30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate'

test('with cgroup v2, the smallest limit of all ancestors applies', () => {
  const files = {
    '/sys/fs/cgroup/a.slice/memory.max': '536870912\n',
    '/sys/fs/cgroup/a.slice/b.slice/memory.max': '1073741824\n',
    '/sys/fs/cgroup/a.slice/b.slice/c.service/memory.max': 'max\n',
    '/sys/fs/cgroup/other.slice/memory.max': '4096\n',
  }
  assert.is(limitWith('0::/a.slice/b.slice/c.service\n', [V2], files), 512 * MIB)
  assert.is(limitWith('0::/\n', [V2], { '/sys/fs/cgroup/memory.high': '1048576\n' }), MIB)
})

test('with cgroup v1, so does that of an ancestor that a container cannot see', () => {
  const groups = '5:cpu,cpuacct:/other\n4:memory:/pod one/app/child\n0::/\n'
  const mounts = [
    '40 30 0:31 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu,cpuacct',
    '41 30 0:32 /pod\\040one/app /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory',
    '42 30 0:32 /unrelated /mnt/unrelated rw - cgroup cgroup rw,memory',
  ]
  const files = {
    '/mnt/unrelated/memory.limit_in_bytes': '4096\n',
    '/sys/fs/cgroup/memory/memory.limit_in_bytes': '1073741824\n',
    '/sys/fs/cgroup/memory/child/memory.limit_in_bytes': '9223372036854771712\n',
  }
  assert.is(limitWith(groups, mounts, files), 1024 * MIB)
  const hidden = { '/sys/fs/cgroup/memory/child/memory.stat': 'cache 0\nhierarchical_memory_limit 536870912\n' }
  assert.is(limitWith(groups, mounts, { ...files, ...hidden }), 512 * MIB)
})

test('without cgroups or without a limit, there is none', () => {
  assert.is(limitWith('', [], {}), Number.POSITIVE_INFINITY)
  assert.is(limitWith('0::/a\n', [V2], { '/sys/fs/cgroup/a/memory.max': 'max\n' }), Number.POSITIVE_INFINITY)
})

test.run()
