#!/usr/bin/env bash
# Expected: An integer that JavaScript encodes with MessagePack is decoded as an integer in every language.
# Actual: msgpackr encodes integers from 2 ** 32, including millisecond timestamps, as floats: Python reads
#   4294967296.0. @msgpack/msgpack encodes them as integers.
# Versions: msgpackr 2.1.4, @msgpack/msgpack 3.1.3 and python3-msgpack 1.0.3 (Debian 12); cbor-x 1.6.9 does the same in
#   CBOR.
# Impact: Keys built from timestamps, offsets or ids differ between languages, and decoders that expect an integer get a
#   float. Tests with small numbers pass.
# Workaround: Encode a BigInt.
# Needs: apt-get install python3-msgpack
set -euo pipefail
/usr/bin/python3 -c 'import msgpack'
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init -y >/dev/null
npm install --silent --no-audit --no-fund msgpackr@2.1.4 @msgpack/msgpack@3.1.3
cat >try.mjs <<'JS'
import { writeFileSync } from 'node:fs'
import { encode } from '@msgpack/msgpack'
import { pack } from 'msgpackr'

const numbers = [2 ** 32 - 1, 2 ** 32, 1_700_000_000_000]
writeFileSync('msgpackr', pack(numbers))
writeFileSync('@msgpack', encode(numbers))
writeFileSync('bigint', pack(numbers.map(BigInt)))
JS
node try.mjs
read_it() { /usr/bin/python3 -c 'import msgpack, sys; print(*msgpack.load(open(sys.argv[1], "rb")))' "$1"; }
theirs=$(read_it msgpackr)
others=$(read_it @msgpack)
bigint=$(read_it bigint)
echo "Python reads from msgpackr 2.1.4: $theirs; of BigInts: $bigint; from @msgpack/msgpack 3.1.3: $others"
[ "$theirs" = '4294967295 4294967296.0 1700000000000.0' ]
[ "$others" = '4294967295 4294967296 1700000000000' ] && [ "$bigint" = "$others" ]
