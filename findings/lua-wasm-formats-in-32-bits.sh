#!/usr/bin/env bash
# Expected: Lua 5.1 compiled to WebAssembly formats numbers as native Lua does.
# Actual: `%d` silently yields -2147483648 for every value from 2^31, because `long` has 32 bits. Also, its old C
#   library rounds 1.5 to 1 in `%.0f`.
# Versions: lua-wasm-bindings 0.5.3; wasmoon 1.16.0 (Lua 5.4) is not affected.
# Impact: Millisecond timestamps, sizes and ids are formatted incorrectly, and scripts are not portable.
# Workaround: Round to an integer first, and format it with `%.0f`.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm pkg set type=module
npm install --silent --no-audit --no-fund lua-wasm-bindings@0.5.3 wasmoon@1.16.0
cat >try.mjs <<'JS'
import bindings from 'lua-wasm-bindings/dist/lua.51.js'
import { LuaFactory } from 'wasmoon'

const program = "return string.format('%d %.0f %.0f', 1798030190123, 1.5, 3.5)"
const { lua, lauxlib, lualib } = bindings
const L = lauxlib.luaL_newstate()
lualib.luaL_openlibs(L)
lauxlib.luaL_dostring(L, program)
const found = lua.lua_tostring(L, -1)
const other = await (await new LuaFactory().createEngine()).doString(program)
console.log(`%d of 1798030190123, %.0f of 1.5 and 3.5: lua-wasm-bindings 0.5.3 ${found}, wasmoon 1.16.0 ${other}`)
process.exitCode = found === '-2147483648 1 3' && other === '1798030190123 2 4' ? 0 : 1
JS
node try.mjs
