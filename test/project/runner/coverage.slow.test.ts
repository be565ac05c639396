import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { extraProgram } from '../../../scripts/extras/extras.ts'
import { withFolder } from '../../support/cli.ts'

const test = suite('coverage')

interface FileCoverage {
  readonly fnMap: Readonly<Record<string, { readonly name: string }>>
  readonly f: Readonly<Record<string, number>>
}

test('a function that no test calls is reported, although a bundle would omit it', () =>
  withFolder(async (folder) => {
    const c8 = [extraProgram('c8/bin/c8.js'), '--reporter', 'json', '--reports-dir', folder]
    const tests = [process.execPath, ...process.execArgv, 'test/run.ts', 'core/codec/frame.test']
    execFileSync(process.execPath, [...c8, ...tests])
    const files: Record<string, FileCoverage> = JSON.parse(readFileSync(join(folder, 'coverage-final.json'), 'utf8'))
    const callsOf = (path: string, name: string) => {
      const { fnMap, f } = files[resolve(path)] as FileCoverage
      return f[Object.keys(fnMap).find((key) => fnMap[key]?.name === name) ?? '']
    }
    assert.ok((callsOf('src/core/codec/frame.ts', 'crc32') ?? 0) > 0)
    assert.is(callsOf('src/core/base/errors.ts', 'asError'), 0)
  }))

test.run()
