#!/usr/bin/env bash
# Expected: uvu's `assert.throws(f, RangeError)` passes only if f throws a RangeError, as in node:assert.
# Actual: uvu calls the second argument as a predicate. `RangeError(error)` returns a truthy object, so any error
#   passes. An object or string argument is not compared at all, and `assert.equal` treats errors with different
#   messages as equal.
# Versions: uvu 0.5.6.
# Impact: Tests migrated from node:assert, Jest or Chai pass whatever is thrown.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund uvu@0.5.6
cat >try.mjs <<'JS'
import * as assert from 'uvu/assert'

const wrong = () => {
  throw new TypeError('something else')
}
const passes = (check) => {
  try {
    check()
    return true
  } catch {
    return false
  }
}
const seen = {
  'a class that it is not': passes(() => assert.throws(wrong, RangeError)),
  'an object that it is not': passes(() => assert.throws(wrong, { message: 'expected' })),
  'a text that it does not have': passes(() => assert.throws(wrong, 'expected')),
  'a pattern that it does not match': passes(() => assert.throws(wrong, /expected/)),
  'errors with other messages are equal': passes(() => assert.equal(new Error('a'), new Error('b'))),
}
console.log('uvu 0.5.6, does it pass?', seen)
process.exitCode = Object.values(seen).join() === 'true,true,true,false,true' ? 0 : 1
JS
node try.mjs
