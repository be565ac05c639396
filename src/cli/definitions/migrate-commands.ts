import { secretFlags, text, tlsFlags, toggle, urls } from '../base/settings.ts'

// The flags and help texts of the commands that copy keys between Redis and a cluster. They run in migrate/run.ts.

const LOCAL_REPLICA = ['redis://127.0.0.1:6401']

const sharedFlags = {
  replace: toggle('overwrite keys that differ in the target'),
  delete: toggle('delete keys that exist only in the target'),
  gentle: toggle('handle only 100 keys at a time: slower, but the clients of both sides wait less'),
  ...secretFlags,
  user: text('NAME', 'user in the cluster; the secret is the password'),
  tlsCa: tlsFlags.tlsCa,
}

const EXIT_CODES = [
  'Exit codes: 0 the target matches the source, 1 some keys differ or were refused, 2 usage error, 4 the source or',
  'the target is unreachable or unusable.',
]

export const importing = {
  name: 'import',
  args: ['<URL>'],
  usage: '<redis://HOST:PORT> [--check] [--to URL] [--replace] [--delete] [--gentle]',
  summary: 'Copies the keys of a running Redis server into a running cluster.',
  flags: {
    check: toggle('only list what the source uses that epaxos does not support; needs no cluster'),
    to: urls('Redis URLs of replicas of the target cluster, tried in order', LOCAL_REPLICA),
    ...sharedFlags,
  },
  notes: [
    'Each run reports differences and copies missing keys, including TTLs, consumer groups and pending entries. To',
    'migrate, run it with --replace --delete until few keys differ, stop the applications, run it once more, and',
    "restart them with the cluster's addresses. With redis://HOST:PORT/N only database N is copied. Pass the Redis",
    'password in the URL or in REDISCLI_AUTH. Users and functions are not copied.',
    '',
    'Given any node of a Redis Cluster, it copies from all primaries. It rejects a source that may be incomplete: a',
    'replica that is not in sync, a server that is loading, a Sentinel, or a Redis Cluster that is resharding.',
    'A target that is one of several shards gets only its own keys: run the import once for each shard.',
    ...EXIT_CODES,
    'With --check, 0 means that there are no warnings, and 1 that there are some.',
  ].join('\n'),
  examples: [
    ['epaxos import redis://10.0.0.9:6379 --check', 'list unsupported commands, settings and keys'],
    ['epaxos import redis://10.0.0.9:6379', 'copy missing keys into the local cluster'],
    ['epaxos import redis://10.0.0.9:6379 --to redis://b:6400 --replace --delete', 'make an exact copy'],
  ],
} as const

export const exporting = {
  name: 'export',
  args: ['<URL>'],
  usage: '<redis://HOST:PORT> [--from URL] [--replace] [--delete] [--gentle]',
  summary: 'Copies the keys of a running cluster to a Redis or Valkey server.',
  flags: {
    from: urls('Redis URLs of replicas of the source cluster, tried in order', LOCAL_REPLICA),
    ...sharedFlags,
  },
  notes: [
    'This is `epaxos import` in the other direction. It only reads from the cluster, which may be full or read-only.',
    'With --from redis://HOST:PORT/N only database N is copied. Pass the Redis password in the URL or in',
    "REDISCLI_AUTH. The target must be a single primary. Users and the client library's locks are not copied.",
    ...EXIT_CODES,
  ].join('\n'),
  examples: [
    ['epaxos export redis://10.0.0.9:6379', 'copy missing keys from the local cluster'],
    ['epaxos export redis://10.0.0.9:6379 --from redis://b:6400 --replace --delete', 'make an exact copy'],
  ],
} as const
