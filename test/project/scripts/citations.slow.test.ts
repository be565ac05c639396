import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { withFolder } from '../../support/cli.ts'
import { requiring } from '../../support/requirements.ts'

const test = suite('the check of citations')
const withGit = requiring(test, 'git')

withGit('a page or a section of the protocol that is there may be cited, also over two lines; another one fails', () =>
  withFolder(async (folder) => {
    const [good, bad] = [join(folder, 'good.ts'), join(folder, 'bad.ts')]
    writeFileSync(good, '/**\n * As in protocol.md\n * §4 (architecture.md).\n */\n')
    writeFileSync(bad, `// As in protocol.md\n// §${99} (page-${99}.md).\n`)
    const check = (...files: string[]) =>
      spawnSync(process.execPath, ['scripts/citations.mjs', ...files], { encoding: 'utf8' })
    assert.equal([check(good).status, check(good).stdout], [0, ''])
    assert.is(check(good, bad).status, 1)
    assert.match(check(bad).stdout, /bad\.ts: protocol\.md has no §99\n.*page not found: page-99\.md/)
  }),
)

test.run()
