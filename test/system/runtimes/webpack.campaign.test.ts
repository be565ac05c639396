import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { addPackage, outputOf, SINGLE_REPLICA, withInstalled } from '../../support/installed.ts'
import { freePorts } from '../../support/ports.ts'
import { requiring } from '../../support/requirements.ts'
import { MODULES } from './programs.ts'

const test = suite('webpack')

/** Prints the errors, and the warnings about this package. */
const BUILD = `
const options = {
  mode: 'production',
  target: 'node',
  entry: './main.js',
  output: { filename: '[name].cjs' },
  externals: { lmdb: 'commonjs lmdb' },
  optimization: { minimize: false },
}
require(${JSON.stringify(join(MODULES, 'webpack'))})(options, (error, stats) => {
  if (error) throw error
  const { errors, warnings } = stats.toJson()
  const ours = warnings.filter(({ moduleName }) => moduleName?.includes('epaxos/dist'))
  for (const { message } of [...errors, ...ours]) console.log(message)
})`

requiring(test, 'packages of test/system/runtimes')(
  'a bundle runs in memory without packages, and on disk with lmdb',
  () =>
    withInstalled({ 'main.js': SINGLE_REPLICA, 'build.cjs': BUILD }, async (project) => {
      assert.is(await outputOf(project, [process.execPath, 'build.cjs']), '')
      rmSync(join(project, 'node_modules'), { recursive: true })
      const command = [process.execPath, 'dist/main.cjs', ...(await freePorts(1)).map(String)]
      assert.is(await outputOf(project, command), 'works')
      addPackage(project, 'lmdb')
      assert.is(await outputOf(project, [...command, 'data']), 'works')
    }),
)

test.run()
