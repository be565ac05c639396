/**
 * Bundles the `epaxos` command and the library, each into a few files. Node.js needs much more CPU time to load
 * hundreds of modules than to compile their code. Nothing is minified, so stack traces name the functions.
 *
 * V8 inlines a top-level constant only if it is declared with `const`, and is neither imported nor exported by an ES
 * module. So the command is CommonJS, and Rollup writes the files: esbuild's bundles declare everything with `var`.
 */
import { chmodSync, writeFileSync } from 'node:fs'
import { isAbsolute, join, relative, sep } from 'node:path'
import { rollup } from '@rollup/wasm-node'
import { transform } from 'esbuild'

/** An `import` of this module runs its getters, which load undici. */
const HTTP_IMPORT = /^import (\{[^}]*\}) from "node:http";$/gm

const withoutHttpImport = (code) =>
  code.replaceAll(HTTP_IMPORT, (_, names) => {
    return `const ${names.replaceAll(' as ', ': ')} = process.getBuiltinModule("node:http");`
  })

/** Compiles a module, and starts it with a comment that names its source. */
const typescript = (root) => ({
  name: 'typescript',
  async transform(text, sourcefile) {
    const tsconfigRaw = { compilerOptions: { verbatimModuleSyntax: true } }
    const banner = `// ${relative(root, sourcefile).replaceAll(sep, '/')}`
    const { code } = await transform(text, { loader: 'ts', target: 'node26', sourcefile, tsconfigRaw, banner })
    return withoutHttpImport(code)
  },
})

/**
 * Writes the command to `folder/cli`, and the library to `folder`.
 * @param entryPoints those of the library, as paths below `src` without an extension, which they keep below `folder`
 */
export async function bundle(root, entryPoints, folder) {
  const options = {
    external: (name) => !name.startsWith('.') && !isAbsolute(name),
    plugins: [typescript(root)],
    // It would remove 1 % of the code, and take a quarter of the time.
    treeshake: false,
  }
  const main = join(root, 'src/cli/main.ts')
  const program = await rollup({ ...options, input: main })
  await writeProgram(program, main, join(folder, 'cli'))

  const input = Object.fromEntries(entryPoints.map((name) => [name, join(root, `src/${name}.ts`)]))
  const library = await rollup({ ...options, input, cache: program.cache })
  // A module that several entry points import is in one chunk, directly in `folder`, which only they load.
  await library.write({ dir: folder, format: 'es', hoistTransitiveImports: false, minifyInternalExports: false })
}

async function writeProgram(program, main, folder) {
  await program.write({
    dir: folder,
    format: 'cjs',
    generatedCode: 'es2015',
    // When loaded with `require`, lmdb does not find its binary under a path that contains `#` or `%`.
    dynamicImportInCjs: true,
    hoistTransitiveImports: false,
    // Otherwise other files would require main.js for what it imports, and loading any of them would run the command.
    manualChunks: (id, { getModuleInfo }) => (getModuleInfo(id).importers.includes(main) ? 'startup' : null),
  })
  writeFileSync(join(folder, 'package.json'), '{ "type": "commonjs" }\n')
  chmodSync(join(folder, 'main.js'), 0o755)
}
