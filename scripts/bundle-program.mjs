/**
 * Bundles the `epaxos` command into a few files. A replica then starts in three fifths of the CPU time that it needs
 * with 200 files.
 *
 * V8 inlines a top-level constant only if it is declared with `const`, and is neither imported nor exported by an ES
 * module. So the files are CommonJS, and Rollup writes them: the bundles of esbuild declare everything with `var`.
 */
import { chmodSync, writeFileSync } from 'node:fs'
import { isAbsolute, join } from 'node:path'
import { rollup } from '@rollup/wasm-node'
import { transform } from 'esbuild'

const typescript = {
  name: 'typescript',
  async transform(text, sourcefile) {
    const tsconfigRaw = { compilerOptions: { verbatimModuleSyntax: true } }
    return (await transform(text, { loader: 'ts', target: 'node20', sourcefile, tsconfigRaw })).code
  },
}

export async function bundleProgram(root, folder) {
  const input = join(root, 'src/cli/main.ts')
  const bundle = await rollup({
    input,
    external: (name) => !name.startsWith('.') && !isAbsolute(name),
    plugins: [typescript],
    // It would remove 1 % of the code, and take a quarter of the time.
    treeshake: false,
  })
  await bundle.write({
    dir: folder,
    format: 'cjs',
    generatedCode: 'es2015',
    // When loaded with `require`, lmdb does not find its binary under a path that contains `#` or `%`.
    dynamicImportInCjs: true,
    hoistTransitiveImports: false,
    // Otherwise other files would require main.js for what it imports, and loading any of them would run the command.
    manualChunks: (id, { getModuleInfo }) => (getModuleInfo(id).importers.includes(input) ? 'startup' : null),
  })
  writeFileSync(join(folder, 'package.json'), '{ "type": "commonjs" }\n')
  chmodSync(join(folder, 'main.js'), 0o755)
}
