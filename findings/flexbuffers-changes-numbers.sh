#!/usr/bin/env bash
# Expected: Numbers survive a round trip through FlexBuffers, the schemaless format of FlatBuffers.
# Actual: Next to a millisecond timestamp, 0.5 is decoded as 5e-315. Any float that fits in 32 bits is corrupted if its
#   object also has a 64-bit value. The timestamp is decoded as a BigInt, and integers from 2 ** 63 overflow: 1e20
#   becomes 7766279631452241920n. There is no error.
# Versions: flatbuffers 25.9.23 (npm).
# Impact: Timestamped measurements are corrupted. A test with 0.1 passes, because that value needs 64 bits.
# Workaround: Use a schema, or send numbers as strings.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund flatbuffers@25.9.23
cat >try.cjs <<'JS'
const { encode, toObject } = require('flatbuffers/js/flexbuffers')

const back = (value) => toObject(encode(value).buffer)
const time = 1_700_000_000_000
const [alone, tenth, half, sum] = [{ load: 0.5 }, { load: 0.1, time }, { load: 0.5, time }, { sum: 1e20 }].map(back)
console.log('flatbuffers 25.9.23: { load: 0.5 } comes back as', alone, 'and beside a time as', half)
console.log('{ load: 0.1 } beside a time as', tenth, 'and { sum: 1e20 } as', sum)
const isRight = alone.load === 0.5 && tenth.load === 0.1
const isWrong = half.load < 1e-300 && half.time === BigInt(time) && sum.sum === 7766279631452241920n
process.exitCode = isRight && isWrong ? 0 : 1
JS
node try.cjs
