/** Bundles each TypeScript program into one module, cached in build/typescript; see typescript.mjs. */
import { createHash, randomUUID } from 'node:crypto'
import { mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { dirname, extname, join, relative, sep } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'

const root = fileURLToPath(new URL('..', import.meta.url))
const folder = join(root, 'build/typescript')

/** Every bundle also depends on these. */
const MAKERS = ['scripts/typescript-modules.mjs', 'scripts/required-packages.mjs', 'package-lock.json']

/** Starts the second to last line of a bundle, which lists its source files and their stamps. */
const SOURCES = '\n//# sources='

/** Returns the source text of a program's bundle; null if it must be built first. */
export function cachedSourceOf(path) {
  const kept = keptOf(path)
  return kept && read(kept)
}

/** Returns the path of the bundle, which runs without typescript.mjs; null for a program outside this project. */
export async function moduleOf(path) {
  const kept = keptOf(path)
  if (kept !== null && read(kept) === null) await bundle([path])
  return kept
}

/** Builds the missing bundles of many programs. The code that they share is built once, as chunks that they import. */
export async function makeModules(paths) {
  const missing = paths.filter((path) => keptOf(path) !== null && read(keptOf(path)) === null)
  if (missing.length > 0) await bundle(missing)
}

/** Returns the text of a program's bundle in which `texts` replace the files at their paths. It is not cached. */
export async function patchedSourceOf(path, texts) {
  const { outputFiles } = await compile([path], {}, texts)
  return outputFiles[0].text
}

/** Patched copies of the project are used only once, so their bundles are not cached. */
function keptOf(path) {
  return path.startsWith(root) ? join(folder, `${nameOf(path)}.js`) : null
}

const nameOf = (path) => createHash('sha256').update(path).digest('hex')

function read(kept) {
  try {
    const text = readFileSync(kept, 'utf8')
    const sources = JSON.parse(text.slice(text.lastIndexOf(SOURCES) + SOURCES.length))
    return sources.every(([path, stamp]) => stampOf(path) === stamp) ? text : null
  } catch {
    return null
  }
}

function stampOf(path) {
  const { mtimeMs, size } = statSync(path)
  return `${mtimeMs} ${size}`
}

async function compile(paths, options, texts = new Map()) {
  const [{ build }, { requiredPackages }] = await Promise.all([import('esbuild'), import('./required-packages.mjs')])
  return build({
    entryPoints: paths.map((path) => ({ in: path, out: nameOf(path) })),
    outdir: folder,
    absWorkingDir: root,
    plugins: [suites, requiredPackages, places(texts)],
    logLevel: 'silent',
    bundle: true,
    format: 'esm',
    platform: 'node',
    target: 'node26',
    write: false,
    ...options,
  })
}

/** Returns the text of the last bundle. */
export async function bundle(paths) {
  const { outputFiles, metafile } = await compile(paths, {
    splitting: paths.length > 1,
    // The loader runs a bundle under the URL of its source, so a relative path would not find a chunk.
    publicPath: pathToFileURL(folder).href,
    minifyWhitespace: true,
    // Node.js prints the whole line that throws an uncaught error.
    lineLimit: 200,
    metafile: true,
    sourcemap: 'inline',
    sourcesContent: false,
    sourceRoot: `${pathToFileURL(folder)}/`,
  })
  const isChunk = ({ path }) => !paths.some((program) => path.endsWith(`${nameOf(program)}.js`))
  // Chunks are named by their content, and must exist before a bundle that imports them does.
  for (const { path, text } of outputFiles.filter(isChunk)) keep(path, text)
  let whole = ''
  for (const { path, text } of outputFiles.filter((file) => !isChunk(file))) {
    const { entryPoint } = metafile.outputs[relative(root, path).replaceAll(sep, '/')]
    const sources = [...MAKERS, ...sourcesOf(entryPoint, metafile)].map((source) => join(root, source))
    const stamps = sources.map((source) => [source, stampOf(source)])
    whole = `${text}${SOURCES}${JSON.stringify(stamps)}`
    if (keptOf(join(root, entryPoint)) !== null) keep(path, whole)
  }
  return whole
}

/** Returns the program and everything it imports, including files that its bundle omits. */
function sourcesOf(entryPoint, { inputs }) {
  const found = new Set([entryPoint])
  for (const source of found) {
    for (const { path, external } of inputs[source].imports) {
      if (!external && !path.startsWith('required:')) found.add(path)
    }
  }
  return found
}

/** Another process may be writing or reading the same file, even with the same pid in another namespace. */
function keep(kept, text) {
  mkdirSync(folder, { recursive: true })
  const own = `${kept}.${randomUUID()}`
  writeFileSync(own, text)
  renameSync(own, kept)
}

/** Tests get a `suite` that hides no error, instead of uvu's own. */
const suites = {
  name: 'suites',
  setup({ onResolve }) {
    onResolve({ filter: /^uvu$/ }, () => ({ path: join(root, 'test/support/suite.ts') }))
  },
}

/** In a bundle each module still knows where its source is. `texts` replace the files at their paths. */
const places = (texts) => ({
  name: 'places',
  setup({ onLoad }) {
    onLoad({ filter: /\.m?[jt]s$/ }, ({ path }) => {
      const text = texts.get(path) ?? readFileSync(path, 'utf8')
      if (!texts.has(path) && !text.includes('import.meta.')) return null
      const meta = { url: pathToFileURL(path).href, dirname: dirname(path), filename: path }
      const contents = text.replaceAll(/import\.meta\.(url|dirname|filename)\b/g, (_, name) =>
        JSON.stringify(meta[name]),
      )
      return { contents, loader: extname(path).endsWith('ts') ? 'ts' : 'js' }
    })
  },
})
