import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { Cli } from '../../support/cli.ts'
import { freePorts } from '../../support/ports.ts'
import { until } from '../../support/until.ts'
import { placedHaproxy } from '../deploy/files.ts'
import type { LiveCluster } from '../live/cluster.ts'

/** A new HAProxy process ignores `fall` until a server has passed its first check, which starts within `inter`. */
const FIRST_CHECK_MS = 2000

export interface Haproxy {
  /** The port for Redis clients. */
  readonly port: number
  /** Changes `fall` in the file, and reloads it as `systemctl reload haproxy` does. */
  readonly raiseFall: (fall: number) => Promise<void>
  /** Restores the file and restarts HAProxy. A reload would leave the open connections without health checks. */
  readonly restore: () => Promise<void>
}

/** Runs `body` with HAProxy in front of a cluster. Only the addresses differ from deploy/haproxy.cfg. */
export async function withHaproxy(cluster: LiveCluster, body: (proxy: Haproxy) => Promise<void>): Promise<void> {
  const [httpPort = 0, port = 0] = await freePorts(2)
  const http = cluster.ids.map((id) => ({ port: Number(new URL(cluster.url(id)).port) }))
  const redis = cluster.ids.map((id) => ({ port: cluster.redisPort(id) }))
  const text = placedHaproxy(http, redis, httpPort, port)
  const path = join(cluster.folder, 'haproxy.cfg')
  const start = () => {
    writeFileSync(path, text)
    return new Cli(['-W', '-db', '-f', path], {}, ['haproxy'])
  }
  let master = start()
  const loaded = async () => {
    await until(() => master.ended || master.stderr.includes('Loading success'), 'HAProxy to load its configuration')
    assert.not(master.ended, master.stderr)
    await pause(FIRST_CHECK_MS)
  }
  const raiseFall = (fall: number) => {
    writeFileSync(path, text.replace(/ fall \d+$/m, ` fall ${fall}`))
    master.stderr = ''
    master.process.kill('SIGUSR2')
    return loaded()
  }
  const restore = async () => {
    await master.kill('SIGTERM')
    master = start()
    await loaded()
  }
  try {
    await loaded()
    await body({ port, raiseFall, restore })
  } finally {
    await master.kill('SIGTERM')
  }
}
