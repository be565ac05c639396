import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { JOURNAL_KINDS } from '../../../../src/consensus/storage/journal.ts'
import { Cli } from '../../../support/cli.ts'
import { requiring } from '../../../support/requirements.ts'
import { sideBySide } from '../../../support/side-by-side.ts'
import { until } from '../../../support/until.ts'
import { LiveCluster } from '../cluster.ts'

const suite = sideBySide('real processes that miss files', 2)
const test = requiring(suite, 'removal of open files')

const WRITERS = 4

for (const journal of JOURNAL_KINDS) {
  test(`a quorum loses its files under load; a lagging member catches up, and kill -9 loses nothing: ${journal}`, () =>
    LiveCluster.use({ flags: ['--journal', journal, '--warm-up-ms', '0'] }, async (cluster) => {
      const acknowledged = new Map<string, string>()
      const put = async (id: number, key: string, body: string) => {
        const response = await fetch(`${cluster.url(id)}/kv/${key}`, { method: 'PUT', body }).catch(() => null)
        await response?.body?.cancel()
        if (response?.ok) acknowledged.set(key, body)
        return response?.ok === true
      }
      await cluster.stop(2)
      for (let n = 0; n < 10; n++) await until(() => put(0, `large${n}`, `${n}`.repeat(900_000)), 'a large write')

      let isLoading = true
      const loads = Array.from({ length: WRITERS }, async (_, writer) => {
        for (let n = 0; isLoading; n++) await put(writer % 2, `small${writer}-${n}`, `${n}`)
      })
      try {
        for (const id of [0, 1]) {
          const data = join(cluster.folder, `${id}`)
          const files = readdirSync(join(data, 'journal')).map((name) => join('journal', name))
          for (const name of [...files, 'identity.json']) rmSync(join(data, name), { force: true })
        }
        const isRepaired = (id: number) => cluster.process(id).stderr.includes('repaired the data directory')
        await until(() => cluster.crashes.length > 0 || [0, 1].every(isRepaired), 'the repairs')
      } finally {
        isLoading = false
        await Promise.allSettled(loads)
      }
      assert.equal(cluster.crashes, [])
      const status = new Cli(['status', '--url', cluster.url(0)])
      await status.exited()
      assert.match(status.stdout, /^1 {2}warning: .* was deleted or replaced: the replica has repaired/m)

      cluster.start(2)
      await cluster.allReady()
      await cluster.converged()
      await Promise.all(cluster.ids.map((id) => cluster.stop(id, 'SIGKILL')))
      for (const id of [0, 1]) cluster.start(id)
      await until(async () => cluster.crashes.length > 0 || (await cluster.isReady(0)), 'the restart')
      assert.equal(cluster.crashes, [])
      for (const [key, value] of acknowledged) {
        assert.ok((await (await fetch(`${cluster.url(0)}/kv/${key}`)).text()) === value, key)
      }
    }))
}

suite.run()
