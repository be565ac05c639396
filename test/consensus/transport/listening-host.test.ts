import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { listeningHost } from '../../../src/consensus/transport/links.ts'

const test = suite('where to listen')

const named = (...addresses: string[]) => listeningHost('db-1', async () => addresses.map(hostAddress))

function hostAddress(address: string): { readonly address: string; readonly family: number } {
  return { address, family: address.includes(':') ? 6 : 4 }
}

test('a machine whose own name is 127.0.1.1, as on Debian, is reached by others', async () => {
  assert.match(await named('127.0.1.1'), /^(::|0\.0\.0\.0)$/)
  assert.is(await named('127.0.1.1', '10.0.0.1'), '10.0.0.1')
})

test('any other address is the only one that is open', async () => {
  assert.is(await named('10.0.0.1'), 'db-1')
  assert.is(await named('127.0.0.1'), 'db-1')
  const never = async () => {
    throw new Error('it is an address')
  }
  for (const host of ['127.0.1.1', '::1', 'localhost']) assert.is(await listeningHost(host, never), host)
})

test('a name that is not found stays: listening reports the error', async () => {
  assert.is(await listeningHost('db-1', () => Promise.reject(new Error('not found'))), 'db-1')
})

test.run()
