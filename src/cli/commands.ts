import { BACKLOG_LIMIT_BYTES, MIN_SESSION_TTL_MS, SESSION_TTL_MS } from '../consensus/node/requests.ts'
import { MAX_REPLICAS } from '../consensus/protocol/quorums.ts'
import { DEFAULT_JOURNAL, JOURNAL_KINDS } from '../consensus/storage/journal.ts'
import { MAX_KEY_BYTES, MAX_VALUE_BYTES } from '../store/commands.ts'
import { askingFlags } from './http.ts'
import { choice, decimal, integer, list, secretFlags, text, tlsFlags, toggle } from './settings.ts'

const PORTS = [1, 65_535] as const
const LOG_LEVELS = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'] as const

/** The settings of any replica, alone or in a cluster on one machine. */
export const commonFlags = {
  durability: choice(['fsync', 'memory'], 'what was answered survives power loss (fsync) or nothing (memory)', 'fsync'),
  journal: choice(
    JOURNAL_KINDS,
    'journal of a new data directory: an LMDB file, or files written once per sync; others keep theirs',
    DEFAULT_JOURNAL,
  ),
  engine: choice(['wasm', 'reference'], 'the fast engine, or the simple reference', 'wasm'),
  server: choice(
    ['uws', 'node'],
    'server of the peer port; by default uws (uWebSockets.js) if it is installed; node with TLS',
  ),
  cluster: text('NAME', 'name of the cluster; replicas of another cluster are refused', 'local'),
  ...secretFlags,
  ...tlsFlags,
  requestTimeoutMs: integer('MS', 'time after which a command is answered as unknown', [1, 3_600_000], 2000),
  sessionLifetimeMs: integer(
    'MS',
    'how long a session is remembered after its last use, at least; a majority decides',
    [MIN_SESSION_TTL_MS],
    SESSION_TTL_MS,
  ),
  heldLimitBytes: integer(
    'N',
    'what is kept for members that are away; beyond it a new epoch begins without that; 0: never',
    [0],
    BACKLOG_LIMIT_BYTES,
  ),
  upgradeAfter: choice(
    ['day', 'never'],
    'when the cluster uses what a new version has by itself, if all replicas run it; `epaxos upgrade` does it at once',
    'day',
  ),
  warmUpMs: integer(
    'MS',
    'a replica practises for so long after its start, which makes the first writes fast; /readyz waits; 0: never',
    [0, 60_000],
    2500,
  ),
  allowedOrigins: list('ORIGIN,…', 'web pages that may use this replica, besides its own'),
} as const

export const cluster = {
  name: 'cluster',
  summary: 'Runs a whole cluster on this machine, one process per replica, until Ctrl-C.',
  flags: {
    replicas: integer('N', 'number of replicas', [1, 9], 3),
    clientPort: integer('PORT', 'client port of the first replica; the others count up', PORTS, 7001),
    peerPort: integer('PORT', 'peer port of the first replica; the others count up', PORTS, 7101),
    redisPort: integer(
      'PORT',
      'port of the first replica for clients of Redis; the others count up; 0 for none',
      [0, 65_535],
      6401,
    ),
    data: text('DIR', 'the data directories are DIR/0, DIR/1, …', './data'),
    ...commonFlags,
    // Whoever tries it wants to begin, and the replicas would practise on the same processors.
    warmUpMs: { ...commonFlags.warmUpMs, fallback: 0 },
    logLevel: choice(LOG_LEVELS, 'lowest level that the replicas log, on stderr', 'warn'),
  },
  notes: [
    'Prints the process id and the URL of each replica, and a line that begins with `ready` when all of them answer',
    'clients. A replica that dies is reported, with the command line that starts it again, and not started again. The',
    'replicas stop when this process ends, however it ends, and when nobody reads its output any more. One that was',
    'started alone keeps running.',
  ].join('\n'),
  examples: [
    ['epaxos cluster', 'three replicas on ports 7001 to 7003, for clients of Redis 6401 to 6403, data in ./data'],
    ['epaxos cluster --replicas 5 --durability memory', 'five replicas that forget everything when they stop'],
    [
      'epaxos cluster --tls-cert certs/127.0.0.1.crt --tls-key certs/127.0.0.1.key --tls-ca certs/ca.crt',
      'with TLS, after `epaxos certs certs 127.0.0.1`',
    ],
  ],
} as const

export const replica = {
  name: 'replica',
  usage: '(--id I --peers HOST:PORT,… | --join HOST:PORT) --client HOST:PORT --data DIR [options]',
  summary: 'Runs one replica. It stops on SIGTERM or SIGINT.',
  flags: {
    id: integer('I', 'its id: its position in --peers, from 0', [0]),
    peers: list('HOST:PORT,…', 'peer addresses of all replicas that found the cluster, including this one'),
    join: text('HOST:PORT', 'instead of --id and --peers: joins a running cluster, and listens here for its members'),
    founding: toggle('with an empty directory, may found a cluster; turn it off after the first start', true),
    exitIfRefused: toggle('end with exit code 5 if a cluster knows this replica with another directory'),
    client: text('HOST:PORT', 'address to listen on for clients'),
    openPaths: list('PATH,…', 'what needs no password: livez, readyz, metrics, or none (default livez,readyz)'),
    redis: text('HOST:PORT', 'address to listen on for clients of Redis; by default none'),
    advertise: text('URL', 'URL that clients and other replicas learn for it; by default http(s):// and --client'),
    data: text('DIR', 'the data directory'),
    ...commonFlags,
    logLevel: choice(LOG_LEVELS, 'lowest level to log', 'info'),
  },
  logs: true,
  notes: [
    'The log on stderr is text in a terminal, and one JSON object per line elsewhere.',
    'Exit codes: 0 stopped, 2 wrong usage or configuration, 3 the data directory is locked, foreign or newer,',
    '4 storage failed, 5 removed from the cluster, on an older copy of its disk (more than f peers say so), or on an',
    'empty disk with --exit-if-refused, 6 its state contradicts the others.',
    '',
    'The first start of a cluster needs all members: until each durably knows all others, no replica answers.',
    'Afterwards any majority is enough. /readyz needs a majority, so do not wait for it between the starts of',
    'replicas (Kubernetes: podManagementPolicy: Parallel, publishNotReadyAddresses: true). A copy of a data',
    'directory is no backup: never start a replica on one.',
    '',
    'With --join the replica belongs to no cluster, and waits until a member is told to take it in: `epaxos members',
    'add HOST:PORT`, or `replace ID HOST:PORT`, with an address at which the members reach it. It gets its id and',
    'the state from them. It needs a disk (durability fsync).',
    '',
    'The data directory knows who the replica is: it wins over --id, --peers and --join, so the command line stays the',
    'same for ever. Add --no-founding after the first start. A member that has lost its disk waits, and says which',
    '`epaxos members replace ID` takes it in.',
  ].join('\n'),
  examples: [
    [
      'epaxos replica --id 0 --peers 127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103 ' +
        '--client 127.0.0.1:7001 --data ./data/0',
      'the first of three on one machine',
    ],
    [
      'EPAXOS_SECRET=… epaxos replica --id 1 --peers a:7100,b:7100,c:7100 --client b:7000 --data /var/lib/epaxos',
      'the second of three on three machines',
    ],
    [
      'EPAXOS_SECRET=… epaxos replica --join d:7100 --client d:7000 --data /var/lib/epaxos',
      'a new one, for `epaxos members add d:7100`',
    ],
  ],
} as const

export const top = {
  name: 'top',
  summary: 'Shows how the cluster works at the moment: commands a second, round trips, what is slow and why.',
  flags: {
    ...askingFlags,
    once: toggle('print it once, after a second, instead of going on until Ctrl-C'),
    json: toggle('print a JSON object per second instead of text'),
  },
  notes: [
    'It shows what one replica sees, and what the others tell it. The page at the URL of the replica shows the same,',
    'with a picture of the instances.',
    'Exit codes: 0 done, 2 wrong usage, 4 the replica cannot be reached, or refuses.',
  ].join('\n'),
  examples: [
    ['epaxos top', 'a screen that changes every second'],
    ['epaxos top --once', 'the same, once, for a script or a report'],
    ['epaxos top --url http://127.0.0.1:7002', 'as another replica sees it'],
  ],
} as const

export const backup = {
  name: 'backup',
  args: ['<FILE>'],
  summary: 'Writes the state of a running cluster into a file that does not exist yet.',
  flags: {
    ...askingFlags,
    timeoutMs: integer('MS', 'the replica is given up when nothing comes for so long', [1, 3_600_000], 10_000),
    final: toggle('first end all writes of clients, at every replica: for an upgrade to another format'),
  },
  notes: [
    'The backup is the state as of one point: it has everything that was answered by any replica before the command',
    'began. The replica goes on meanwhile; it takes a checkpoint first. FILE gets its name when all of it is written,',
    'checked and synced; a command that is killed leaves a file beside it whose name begins with .unfinished-.',
    'A copy of a data directory is no backup.',
    'After --final no write is answered as done any more, so the backup lacks none. Clients read as before, and their',
    'writes are refused as `read_only`, until `epaxos resume`. If the command fails after that, run it again.',
    'Exit codes: 0 done, 1 asked to stop, 2 wrong usage, 3 FILE exists, 4 no replica answers, or FILE cannot be',
    'written.',
  ].join('\n'),
  examples: [
    ['epaxos backup monday.backup', 'the state of the cluster on this machine'],
    ['epaxos backup final.backup --final', 'the last one before an upgrade: clients write no more'],
    ['epaxos backup monday.backup --url http://b:7000 --secret-file secret', 'of a cluster elsewhere'],
  ],
} as const

export const importing = {
  name: 'import',
  args: ['<URL>'],
  usage: '<redis://HOST:PORT> [--to URL] [--replace] [--delete]',
  summary: 'Copies the keys of a Redis into the cluster, while both run.',
  flags: {
    to: text('URL', 'a replica, by its address for clients of Redis', 'redis://127.0.0.1:6401'),
    replace: toggle('overwrite keys that differ here'),
    delete: toggle('remove keys that the Redis does not have'),
    ...secretFlags,
    user: text('NAME', 'a user of the cluster: the secret is the password'),
    tlsCa: tlsFlags.tlsCa,
  },
  notes: [
    'Each run says what differs, and copies what is missing, with lifetimes, consumer groups and pending entries. To',
    'move, run it with --replace --delete until little differs, stop the applications, run it once more, and start',
    'them with the addresses of the cluster. With redis://HOST:PORT/N only database N is copied. The password of the',
    'Redis is in the URL, or in REDISCLI_AUTH. Users and functions are not copied.',
    '',
    'Given any node of a Redis Cluster, it copies from all primaries. It refuses a source that may lack keys: a',
    'replica that is not in sync, a server that is loading, a Sentinel, or a Redis Cluster that is resharding.',
    'Exit codes: 0 the cluster has what the Redis has, 1 something differs, or was refused, 2 wrong usage, 4 one of',
    'them does not respond, or cannot be used.',
  ].join('\n'),
  examples: [
    ['epaxos import redis://10.0.0.9:6379', 'what is missing in the cluster on this machine'],
    ['epaxos import redis://10.0.0.9:6379 --to redis://b:6400 --replace --delete', 'all as it is there'],
  ],
} as const

export const resume = {
  name: 'resume',
  args: [],
  summary: 'Lets clients write again after `epaxos backup --final`.',
  flags: askingFlags,
  notes: [
    'The final backup lacks what is written from then on. Without effect on a cluster that takes writes.',
    'Exit codes: 0 done, 2 wrong usage, 3 outcome unknown: run it again, 4 no replica reached, or refused (certainly',
    'not done).',
  ].join('\n'),
  examples: [['epaxos resume', 'the upgrade was called off']],
} as const

export const restore = {
  name: 'restore',
  args: ['<FILE>'],
  usage: '<FILE> --data DIR --id I --replicas N [--cluster NAME] [--from-survivor DIR]',
  summary: 'Makes the data directory of a member of a new cluster, which begins with the state of a backup.',
  flags: {
    data: text('DIR', 'the data directory to make for one member of the new cluster; empty or new'),
    id: integer('I', 'the id of that member: its position in --peers of the new cluster, from 0', [0]),
    replicas: integer('N', 'how many members the new cluster has', [1, MAX_REPLICAS]),
    cluster: text('NAME', 'name of the new cluster', 'local'),
    journal: choice(JOURNAL_KINDS, 'journal of the new directory, as for `epaxos replica`', DEFAULT_JOURNAL),
    fromSurvivor: text('DIR', 'write FILE first, from the data directory of a replica that does not run'),
  },
  notes: [
    'Run it once for each member of the new cluster, on its machine, with a copy of the SAME file; then start the',
    'members with `epaxos replica`. They found the cluster when all of them are up, and only if all were restored from',
    'the same file. The new cluster has another cluster id: replicas and clients of the old one are refused.',
    '',
    '--from-survivor is for a cluster that lost its majority for good: it makes FILE, which must not exist, from the',
    'directory of a replica that is stopped, and says what may be lost. Make sure that no other replica of the old',
    'cluster will ever run again. Without --data that is all it does.',
    'Exit codes: 0 done, 2 wrong usage, 3 FILE is no backup or of another version, a directory is in use, not empty or',
    'foreign, or FILE exists; 4 FILE is damaged, or the disk cannot be read, is full, or cannot be written.',
  ].join('\n'),
  examples: [
    ['epaxos restore monday.backup --data ./data/0 --id 0 --replicas 3', 'the first of three'],
    ['epaxos restore last.backup --from-survivor ./data/1', 'a backup from the last replica that is left'],
  ],
} as const

export const inspect = {
  name: 'inspect',
  args: ['<DIR|FILE>'],
  summary: 'Tells what is in a data directory or a backup, and reads all of it for damage. It changes nothing.',
  flags: {
    json: toggle('print one JSON object instead of text'),
  },
  notes: [
    'Works while a replica uses the directory, also from another container, and does not disturb it; the report is',
    'then as of some moment. No other program that uses LMDB may open the data of a running replica: what the',
    'replica writes at that moment can be lost.',
    'Exit codes: 0 nothing is damaged, 1 something is, 2 wrong usage, 3 no data directory and no backup, or of',
    'another version, 4 it cannot be read.',
  ].join('\n'),
  examples: [
    ['epaxos inspect ./data/0', 'identity, journal, checkpoints and damage'],
    ['epaxos inspect monday.backup', 'where it comes from, its digest, and whether all of it is undamaged'],
  ],
} as const

export const certs = {
  name: 'certs',
  args: ['<DIR>', '<MACHINE...>'],
  summary: 'Makes a private authority for TLS, and a certificate with its key for each machine.',
  flags: {
    // Browsers of Apple take no certificate of a server that is valid for longer than 825 days.
    days: integer('N', 'days for which the certificates of the machines are valid', [1, 3650], 825),
  },
  notes: [
    'A MACHINE is the name or address that the other replicas and the clients dial; several of one machine are',
    'separated by commas. Each certificate is also valid for localhost, 127.0.0.1 and ::1.',
    'It never overwrites: for another machine later, run it again with the same DIR; what exists is kept. To renew a',
    'certificate, move its two files away first. DIR/ca.key signs: keep it somewhere else than on the replicas.',
    'Exit codes: 0 done, 1 a file cannot be written, or half of a pair is missing, 2 wrong usage.',
  ].join('\n'),
  examples: [
    ['epaxos certs certs a b c', 'certs/ca.crt for everybody; certs/a.crt and certs/a.key for the machine a; …'],
    ['epaxos certs certs db-0.example.org,10.0.0.1', 'a machine with a name and an address'],
  ],
} as const

/** The clouds whose round trips between regions come along. */
export const CLOUDS = ['aws', 'gcp', 'ibm'] as const

export const plan = {
  name: 'plan',
  args: [`[${CLOUDS.join('|')}]`],
  summary: 'Finds the best regions for replicas, and says how long writes take there. It needs no cluster.',
  flags: {
    regions: text('FILE', 'your own table of round trips instead of a cloud: JSON, as in docs/plan.md'),
    clients: list('REGION,…', 'where your clients are; by default in every region, or at the sites'),
    replicas: integer('N', 'how many replicas; by default both 3 and 5', [3, 9]),
    sites: list('REGION,…', 'judge these places for the replicas, instead of finding the best'),
    by: choice(['mean', 'worst'], 'the mean over the regions of clients, or the region that waits longest', 'mean'),
    flushMs: decimal('MS', 'what a disk takes for a durable write; 0 for --durability memory', [0, 100], 0.5),
    json: toggle('print one JSON object instead of text'),
  },
  notes: [
    'It runs the real protocol on simulated links. The tables of the clouds are averages that were measured in 2020',
    '(aws, gcp) and 2024 (ibm): measure your own links before you decide by a few ms.',
    'The fastest regions are often neighbours, which may fail together: --sites shows what more distance costs.',
    'Exit codes: 0 done, 2 wrong usage.',
  ].join('\n'),
  examples: [
    ['epaxos plan aws --clients us-east-1,eu-west-1,ap-northeast-1', 'the best three and the best five regions'],
    ['epaxos plan gcp --sites us-east1,us-west1,europe-west1', 'what three given regions are worth'],
    ['epaxos plan --regions table.json --replicas 3 --by worst', 'your own table, and nobody waits long'],
  ],
} as const

export const playground = {
  name: 'playground',
  summary:
    'Shows in a browser how replicas agree: seven short stories, and replicas to play with. It needs no cluster.',
  flags: {
    port: integer('PORT', 'of this machine, on which the page is served; by default a free one', [1, 65_535]),
    out: text('DIR', 'write the page into this folder instead, for a web server'),
  },
  notes: [
    'The page runs the real protocol on virtual time, in the browser. It is one file that loads nothing.',
    'Exit codes: 0 done, 1 the page cannot be served or written, 2 wrong usage.',
  ].join('\n'),
  examples: [
    ['epaxos playground', 'prints the URL, and serves the page until Ctrl-C'],
    ['epaxos playground --out public', 'makes public/index.html'],
  ],
} as const

export const demo = {
  name: 'demo',
  summary: 'Three processes propose conflicting lines; one is killed and comes back; all print the same transcript.',
  flags: {
    commands: integer('N', 'number of commands, over all three processes', [1000, 100_000], 1500),
    outstanding: integer('N', 'commands in flight at each process', [1, 1000], 8),
    durability: choice(['fsync', 'memory'], 'with memory no process is killed', 'fsync'),
    engine: choice(['wasm', 'reference'], 'engine of all three processes', 'wasm'),
    data: text('DIR', 'empty folder that keeps the data and the transcripts; by default they are removed at the end'),
    limitMs: integer('MS', 'time after which the demo is given up', [1, 3_600_000], 120_000),
  },
  notes: 'Exit codes: 0 the transcripts are equal and complete, 1 they are not, 2 wrong usage.',
  examples: [
    ['epaxos demo', 'a few seconds'],
    ['epaxos demo --commands 10000 --data /tmp/demo', 'more commands; the transcripts are kept'],
  ],
} as const

/** One of the three replicas; not for users. */
export const demoReplica = {
  name: 'demo-replica',
  summary: 'One process of the demo, started by it.',
  internal: true,
  flags: {
    id: integer('I', 'its id', [0], 0),
    peers: text('HOST:PORT,…', 'peer addresses of all three', ''),
    clientPort: integer('PORT', 'for the clients of the demo', PORTS, 1),
    data: text('DIR', 'the data directory', ''),
    transcript: text('FILE', 'the file for its transcript', ''),
    durability: demo.flags.durability,
    engine: demo.flags.engine,
  },
  examples: [],
} as const

export const bench = {
  name: 'bench',
  summary: 'Measures a cluster with puts over WebSockets; replicas answer after execution.',
  flags: {
    url: list('URL', 'a running replica; repeat it for more. Without it, bench starts its own cluster'),
    pid: list('PID,…', 'with --url: the processes whose CPU time to measure'),
    replicas: integer('N', 'replicas of its own cluster', [1, 9], 3),
    durability: choice(['fsync', 'memory'], 'durability of its own cluster', 'fsync'),
    engine: choice(['wasm', 'reference'], 'engine of its own cluster', 'wasm'),
    server: choice(['uws', 'node'], 'server of its own cluster; by default uws if it is installed'),
    data: text('DIR', 'data folder of its own cluster, removed at the end; by default in the temporary folder'),
    outstanding: integer('N', 'commands in flight at each replica', [1, 100_000], 1000),
    rate: integer('N', 'commands a second at each replica, instead of a number in flight', [0, 10_000_000], 0),
    conflicts: decimal('PERCENT', 'percentage of commands that all write one key', [0, 100], 0),
    zipf: decimal('EXPONENT', 'few keys are used often: 0.99 is common, 0 draws all alike', [0, 0.999], 0),
    reads: decimal('PERCENT', 'percentage of the commands that read', [0, 100], 0),
    readsBy: choice(['linearizable', 'log', 'stale'], 'how reads are answered: log is through the log', 'linearizable'),
    // The load writes the number of a key into its first four bytes.
    keySize: integer('BYTES', 'size of each key', [4, MAX_KEY_BYTES], 8),
    valueSize: integer('BYTES', 'size of each value', [0, MAX_VALUE_BYTES], 8),
    sessions: toggle('use sessions: each command is done once, however often it is sent', true),
    warmup: decimal('SECONDS', 'time before counting begins', [0, 3600], 2),
    seconds: decimal('SECONDS', 'time to measure', [0.1, 86_400], 5),
    json: toggle('print one JSON object instead of text'),
    ...secretFlags,
    ...tlsFlags,
  },
  notes: 'Exit codes: 0 measured, 1 commands were refused or not answered, 2 wrong usage, 4 no replica reached.',
  examples: [
    ['epaxos bench', 'three replicas with disks, 1000 commands in flight at each'],
    ['epaxos bench --outstanding 1 --durability memory', 'latency, without disks'],
    ['epaxos bench --rate 10000', 'latency under a load that does not wait for answers'],
    [
      'epaxos bench --url http://127.0.0.1:7001 --url http://127.0.0.1:7002 --conflicts 100',
      'two replicas that are already running',
    ],
  ],
} as const

export const SHELLS = ['bash', 'zsh', 'fish'] as const

export const completion = {
  name: 'completion',
  args: [`<${SHELLS.join('|')}>`],
  summary: 'Prints a script that lets a shell complete commands, flags and their values.',
  flags: {},
  examples: [
    ['source <(epaxos completion bash)', 'in ~/.bashrc; the same with zsh in ~/.zshrc, after compinit'],
    ['epaxos completion fish > ~/.config/fish/completions/epaxos.fish', 'for fish'],
  ],
} as const
