import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { connect } from '../../src/client/index.ts'
import { Replicas } from '../support/clusters/replicas.ts'
import { TcpProxy } from '../support/tcp-proxy.ts'

const test = suite('a client behind a slow network')

const MEBIBYTE = 1 << 20

test('reads a value that takes longer to arrive than a replica may be silent', async () => {
  const replicas = await Replicas.open({ count: 1 })
  const proxy = await TcpProxy.open(replicas.port(0))
  try {
    const near = await connect(replicas.url(0))
    await near.put('k', new Uint8Array(MEBIBYTE))
    await near.close()
    proxy.bytesPerSecond = MEBIBYTE / 2
    const client = await connect(`http://127.0.0.1:${proxy.port}`, { requestTimeoutMs: 10_000 })
    assert.is((await client.getBytes('k'))?.length, MEBIBYTE)
    await client.close()
  } finally {
    await proxy.close()
    await replicas.close()
  }
})

test('works with a replica at satellite latency', async () => {
  const replicas = await Replicas.open({ count: 1 })
  const proxy = await TcpProxy.open(replicas.port(0))
  proxy.delayMs = 350
  try {
    const client = await connect(`http://127.0.0.1:${proxy.port}`)
    await client.put('k', 'far')
    assert.is(await client.get('k'), 'far')
    await client.close()
  } finally {
    await proxy.close()
    await replicas.close()
  }
})

test.run()
