import { suite } from 'uvu'
import { requiring } from '../../support/requirements.ts'
import { rejects } from '../../support/throws.ts'
import { follow } from './reader.ts'

const test = suite('the reader of the pages')
const withShell = requiring(test, 'bash', '/proc')

/** A page with these blocks. */
function page(...blocks: readonly (readonly [info: string, text: string])[]): string {
  return `# A page\n${blocks.map(([info, text]) => `\n\`\`\`${info}\n${text}\n\`\`\`\n`).join('')}`
}

withShell('follows a page whose commands and programs do what it shows', () =>
  follow(
    page(
      ['sh', 'name=world\necho "hello $name 10.0.0.1:7001 /var/lib/epaxos/0"'],
      ['text', 'hello world   10.0.0.1:7001 …'],
      ['sh other', 'echo $PPID 12; sleep 1000'],
      ['text PID numbers', 'PID 7'],
      ['sh', 'kill -0 PID; cat nothing || echo "$name"'],
      ['text', '…\nworld'],
      ['sh other', 'echo again'],
      ['js three.mjs', 'export const three = 3'],
      [
        'ts',
        "import { Replica } from 'epaxos'\nimport { three } from './three.mjs'\nconsole.log(!Replica, three as 3)",
      ],
      ['text', 'false 3'],
      ['sh', 'sudo no such command'],
      ['', 'a picture'],
    ),
  ),
)

const LINK = 'Start a [local cluster](deploy.md#local-cluster).\n'

withShell('starts the local cluster where a page links to it', () =>
  follow(
    page(['sh', 'test ! -e data']) +
      LINK +
      page(['sh', 'kill -0 PID0 PID1 PID2\nepaxos put a b\nepaxos get a --url http://127.0.0.1:7003'], ['text', 'b']),
  ),
)

withShell('starts no cluster for a page without that link, or with a cluster of its own', async () => {
  await follow(page(['sh', 'test ! -e data']))
  await follow(LINK + page(['sh', 'test ! -e data'], ['sh cluster', 'echo own'], ['text', 'own']))
})

const SLOW_START = "process.emitWarning('the replica is not ready: the disk is unresponsive', 'EpaxosWarning')"

withShell('accepts the warning of a replica that starts slowly', () =>
  follow(page(['js', `${SLOW_START}\n${SLOW_START}\nsetImmediate(() => console.log('done'))`], ['text', 'done'])),
)

const BROKEN = [
  [
    'any other warning',
    [
      ['js', `${SLOW_START}\nprocess.emitWarning('the replica has failed', 'EpaxosWarning')\nconsole.log('done')`],
      ['text', 'done'],
    ],
    /line 3: prints\n(.*\n)*.*the replica has failed/,
  ],
  [
    'output that differs',
    [
      ['sh', 'echo hello'],
      ['text', 'hallo'],
    ],
    /line 3: prints\nhello/,
  ],
  [
    'output without a line',
    [
      ['sh', 'echo a; echo b'],
      ['text', 'a'],
    ],
    /line 3: prints\na\nb/,
  ],
  [
    'a command that fails before another',
    [['sh', 'cat nothing\necho b']],
    /line 3: cat nothing ended with exit code 1/,
  ],
  [
    'a later block that fails',
    [
      ['sh', 'true'],
      ['sh', 'epaxos nonsense'],
    ],
    /line 7: .* exit code 2\nprints\n.*unknown command/,
  ],
  [
    'a terminal that ends early',
    [
      ['sh other', 'echo a'],
      ['text', 'b'],
    ],
    /line 3: prints\na/,
  ],
  ['a program that throws', [['js', "throw new Error('why')"]], /line 3: .* exit code 1\n(.*\n)*Error: why/],
  ['an unknown language', [['bash', 'echo hello']], /line 3: cannot check a block in the language bash/],
] as const

for (const [what, blocks, why] of BROKEN) {
  withShell(`refuses a page with ${what}`, () => rejects(follow(page(...blocks)), why))
}

test.run()
