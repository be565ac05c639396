/**
 * The bug by which the original EPaxos lost commands, for chapter 6 of the playground: a replica stores one ballot per
 * instance, so a promise makes its last vote look newer than it is (docs/protocol.md §2). This copy of the core is
 * built only into pages: no code that runs a replica can load it.
 */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'

export const OLD_RULE = {
  file: 'core/protocol/instance.ts',
  from: '      instance.ballot = record.ballot\n      return\n',
  to:
    '      instance.ballot = record.ballot\n' +
    '      if (instance.phase === Phase.accepted) instance.voteBallot = record.ballot\n      return\n',
}

/** For esbuild: the module `epaxos:old-core` exports the shipped `Core` with that one rule. */
export function oldCore(root) {
  const source = join(root, 'src')
  const patched = join(source, OLD_RULE.file)
  return {
    name: 'old-core',
    setup({ onResolve, onLoad }) {
      onResolve({ filter: /^epaxos:old-core$/ }, () => ({
        path: join(source, 'core/protocol/core.ts'),
        namespace: 'old-core',
      }))
      // Everything that the old core imports belongs to the copy.
      onResolve({ filter: /^\./, namespace: 'old-core' }, ({ path, resolveDir }) => ({
        path: join(resolveDir, path),
        namespace: 'old-core',
      }))
      onLoad({ filter: /./, namespace: 'old-core' }, async ({ path }) => {
        const text = await readFile(path, 'utf8')
        const contents = path === patched ? withOldRule(text) : text
        return { contents, loader: 'ts', resolveDir: join(path, '..') }
      })
    },
  }
}

/** The old core, for a test or a picture: the class `Core`. */
export async function loadOldCore(root) {
  const stdin = { contents: "export { Core } from 'epaxos:old-core'", resolveDir: root }
  const options = { bundle: true, write: false, format: 'esm', target: 'es2022', logLevel: 'silent' }
  const { outputFiles } = await build({ ...options, stdin, plugins: [oldCore(root)] })
  const module = await import(`data:text/javascript,${encodeURIComponent(outputFiles[0].text)}`)
  return module.Core
}

function withOldRule(text) {
  const { file, from, to } = OLD_RULE
  if (text.split(from).length !== 2) throw new Error(`src/${file} must contain exactly one occurrence of ${from}`)
  return text.replace(from, () => to)
}
