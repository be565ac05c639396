/** Finds Google's FlatBuffers compiler, in the version of the `flatbuffers` package that its output imports. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

const root = join(import.meta.dirname, '..')
const version = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).dependencies.flatbuffers

const REMEDY = `run .ci/install, or put it on PATH (conda-forge has it as flatbuffers=${version})`
export const NO_FLATC = `flatc ${version} not found: ${REMEDY}`

/** Returns the flatc of `.ci/install`, or else the one on `PATH`; null if neither has the required version. */
export function findFlatc() {
  const versionOf = (program) => spawnSync(program, ['--version'], { encoding: 'utf8' }).stdout?.trim()
  return (
    [join(root, '.ci/tools/bin/flatc'), 'flatc'].find((one) => versionOf(one) === `flatc version ${version}`) ?? null
  )
}
