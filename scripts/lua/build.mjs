// Builds the Lua interpreter from source, into src/store/scripting/lua/generated/lua-wasm.ts. With `--check` it only
// compares, and exits with 1 if the committed file differs. CONTRIBUTING.md lists what it needs.
//
// Lua is compiled here, with all changes in patches/. The C library (wasi-libc) and the compiler's runtime are Debian's
// builds, whose sources `apt-get source` fetches. If a pinned file has left the mirrors, set DEBIAN_MIRROR to
// archive.debian.org or to a snapshot: the URL of the directory that contains `pool`.
import { execFileSync, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { instrument } from './instrument.mjs'

const OUTPUT = 'src/store/scripting/lua/generated/lua-wasm.ts'
const MIRROR = process.env.DEBIAN_MIRROR ?? 'http://deb.debian.org/debian'

/** Files of Debian 12, with their SHA-256: the release of lua.org, the C library, and the compiler's runtime. */
const INPUTS = {
  'l/lua5.1/lua5.1_5.1.5.orig.tar.gz': '2640fc56a795f29d28ef15e13c34a47e223960b0240e8cb0a82d9b0738695333',
  'w/wasi-libc/wasi-libc_0.0~git20220510.9886d3d-2_all.deb':
    '513e25eeca77f7e31adf928b684714dd656cc6bc70c2970abfe3b4117e3b736f',
  'l/llvm-toolchain-19/libclang-rt-19-dev-wasm32_19.1.7-3~deb12u1_all.deb':
    'a291d4ae24344016f2e05390a7875c88da6c1e2e48711607454e394604ecc669',
}
const LIBRARIES = ['usr/lib/wasm32-wasi/libc.a', 'usr/lib/llvm-19/lib/clang/19/lib/wasi/libclang_rt.builtins-wasm32.a']
const [COMPILER, LINKER, LLVM_VERSION] = ['clang-19', 'wasm-ld-19', '19.1.7']

const words = (text) => text.split(/\s+/)

const SOURCES = words(`lapi lauxlib lbaselib lcode ldblib ldebug ldo ldump lfunc lgc llex lmathlib lmem lobject lopcodes
  lparser lstate lstring lstrlib ltable ltablib ltm lundump lvm lzio glue`)

/** Lua's checks for overflow rely on -fwrapv. Loops are not unrolled, because an iteration is charged as one step. */
const COMPILER_FLAGS = words(`--target=wasm32-wasi -mcpu=mvp -msign-ext -mnontrapping-fptoint -O2 -fwrapv
  -fno-strict-aliasing -fno-unroll-loops -Wno-empty-body -nostdlibinc -isystem usr/include/wasm32-wasi`)

/** The functions that the host calls. */
const EXPORTS = words(`luaL_newstate luaL_openlibs luaL_loadbuffer luaL_error luaL_argerror luaL_checknumber
  luaL_checklstring lua_pcall lua_error lua_settop lua_insert lua_tolstring lua_checkstack lua_pushlstring
  lua_createtable lua_isnumber lua_next lua_rawget lua_rawgeti lua_rawset lua_rawseti malloc free checkInteger
  mayHaveFields pushHostFunction`)

/** The symbols whose addresses the host needs. The memory holds the static data, the C stack and the heap, in order. */
const ADDRESSES = {
  STACK_BOTTOM: '__stack_low',
  STACK_TOP: '__stack_high',
  HEAP_END: 'heap_end',
  TRANSFER_AT: 'transfer',
}

const LINKER_FLAGS = [
  ...['--no-entry', '--fatal-warnings', '-z', `stack-size=${384 << 10}`, `--initial-memory=${16 << 20}`],
  // Without this export, the linker wraps every other one in the start and exit code of the C library. The host
  // need not call it: the parts of the library that are linked have no constructors.
  '--export=__wasm_call_ctors',
  ...['--strip-debug', '--keep-section=name'],
  ...['pow', 'memcpy', 'memcmp', 'strcoll'].map((name) => `--wrap=${name}`),
  ...[...EXPORTS, ...Object.values(ADDRESSES)].map((name) => `--export=${name}`),
]

const here = import.meta.dirname
const folder = mkdtempSync(join(tmpdir(), 'lua-'))
try {
  checkTools()
  unpackInputs()
  const text = moduleText(instrument(compile()))
  const path = join(here, '../..', OUTPUT)
  if (!process.argv.includes('--check')) writeFileSync(path, text)
  else if (readFileSync(path, 'utf8') !== text) throw new Error(`${OUTPUT} is stale: run node scripts/lua/build.mjs`)
} catch (error) {
  console.error(`failed to build Lua: ${error.message}`)
  process.exitCode = 1
} finally {
  rmSync(folder, { recursive: true })
}

function run(program, ...args) {
  execFileSync(program, args, { cwd: folder, stdio: 'inherit' })
}

function checkTools() {
  for (const tool of [COMPILER, LINKER]) {
    const version = /\d+\.\d+\.\d+/.exec(spawnSync(tool, ['--version']).stdout)?.[0] ?? 'none'
    if (version !== LLVM_VERSION) throw new Error(`invalid version of ${tool}: must be ${LLVM_VERSION}, got ${version}`)
  }
}

function unpackInputs() {
  for (const [path, expected] of Object.entries(INPUTS)) {
    const name = basename(path)
    run('curl', '--fail', '--silent', '--show-error', '--location', '--output', name, `${MIRROR}/pool/main/${path}`)
    const hash = createHash('sha256')
      .update(readFileSync(join(folder, name)))
      .digest('hex')
    if (hash !== expected) throw new Error(`invalid SHA-256 of ${name}: must be ${expected}, got ${hash}`)
    if (name.endsWith('.deb')) run('dpkg-deb', '--extract', name, '.')
    else run('tar', '--extract', '--strip-components=1', '--file', name)
  }
}

function compile() {
  for (const name of readdirSync(join(here, 'patches')).sort())
    run('patch', '--strip=1', '--fuzz=0', '--force', '--silent', '--input', join(here, 'patches', name))
  for (const name of ['glue.c', 'glue.h']) cpSync(join(here, name), join(folder, 'src', name))
  run(COMPILER, ...COMPILER_FLAGS, '-c', ...SOURCES.map((name) => `src/${name}.c`))
  run(LINKER, ...LINKER_FLAGS, ...SOURCES.map((name) => `${name}.o`), ...LIBRARIES, '-o', 'lua.wasm')
  return readFileSync(join(folder, 'lua.wasm'))
}

function moduleText({ binary, addressOf }) {
  const license = readFileSync(join(here, 'LICENSE'), 'utf8').trim().split('\n')
  return [
    '// Generated by scripts/lua/build.mjs, do not modify.',
    ...['/**', ' * @license', ...license.map((line) => ` * ${line}`.trimEnd()), ' */'],
    `export const luaWasm: string =\n  '${Buffer.from(binary).toString('base64')}'`,
    ...Object.entries(ADDRESSES).map(([name, symbol]) => `export const ${name} = ${addressOf(symbol)}`),
    '',
  ].join('\n')
}
