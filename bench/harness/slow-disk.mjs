/** Loaded into a replica with `--import`, it adds `BENCH_SYNC_MS` to each synchronous write of the file journal. */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

const { writev } = fs
const delayMs = Number(process.env.BENCH_SYNC_MS)
fs.writev = (fd, parts, at, done) => writev(fd, parts, at, (...result) => setTimeout(done, delayMs, ...result))
syncBuiltinESMExports()
