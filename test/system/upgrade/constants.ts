import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { basename, join, relative, sep } from 'node:path'
import { build, stop } from 'esbuild'
import { type Patch, patchedSources } from '../../support/patches.ts'

/** The modules that execute commands. They import every other one that does. */
const ENTRY_POINTS = [
  'embedded/key-value-store.ts',
  'consensus/execution/executor.ts',
  'consensus/execution/prepare-group.ts',
]

/** The paths below `src/` whose constants can decide an effect, a reply or a charge. */
const REPLICATED = [
  'store/',
  'consensus/execution/',
  'core/engine/footprint.ts',
  'server/redis/script-runner.ts',
  'server/redis/scripting/script-messages.ts',
  'server/redis/planning/permission.ts',
  'server/redis/planning/routing.ts',
  'server/redis/pubsub/notices.ts',
]

/** The name of a constant, or the names of several in brackets, where a module declares them. */
const DECLARATION = /(?<=^(?:export )?const )(?:[A-Z]\w*|\[[A-Z][\w, ]*\])/gm

/**
 * Evaluates the top-level constants of the replicated code: numbers, texts, regular expressions, and the fields of
 * tables of numbers. Each is named `FILE NAME` or `FILE NAME.FIELD`, without the directory of its file.
 *
 * @param project the directory that contains `src`
 */
export async function constantsOf(project: string, patches: readonly Patch[]): Promise<[name: string, text: string][]> {
  const source = join(project, 'src')
  const patched = patchedSources(patches, project)
  const reporting = ({ path }: { path: string }) => {
    const text = patched.get(path) ?? readFileSync(path, 'utf8')
    const file = relative(source, path).replaceAll(sep, '/')
    const names = REPLICATED.some((start) => file.startsWith(start)) ? (text.match(DECLARATION) ?? []) : []
    const report = `reportConstants('${file}', { ${names.join().replaceAll(/[[\]]/g, '')} })`
    return { contents: `${text}\n;${report}`, loader: 'ts' as const }
  }
  const { outputFiles } = await build({
    stdin: { contents: ENTRY_POINTS.map((file) => `import './${file}'`).join('\n'), resolveDir: source },
    plugins: [{ name: 'constants', setup: ({ onLoad }) => onLoad({ filter: /\.ts$/ }, reporting) }],
    bundle: true,
    format: 'cjs',
    platform: 'node',
    packages: 'external',
    logLevel: 'silent',
    write: false,
  }).finally(stop)
  const byFile = new Map<string, object>()
  const run = new Function('require', 'reportConstants', outputFiles[0]?.text ?? '')
  run(createRequire(import.meta.url), byFile.set.bind(byFile))
  return [...byFile.keys()]
    .sort()
    .flatMap((file) =>
      Object.entries(byFile.get(file) ?? {}).flatMap(([name, value]) => textsOf(`${basename(file)} ${name}`, value)),
    )
}

function textsOf(name: string, value: unknown): [name: string, text: string][] {
  if (Number.isFinite(value) || typeof value === 'bigint' || typeof value === 'string' || value instanceof RegExp) {
    return [[name, String(value)]]
  }
  const fields = value?.constructor === Object ? Object.entries(value) : []
  if (!fields.every(([, field]) => typeof field === 'number' || typeof field === 'boolean')) return []
  return fields.map(([key, field]) => [`${name}.${key}`, String(field)])
}
