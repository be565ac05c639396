import { connect } from '../../src/client/index.ts'

/** Exercises the client library in a web page; resolves with the observations. */
export async function useClient(urls: string[], foreign: string, secret: string): Promise<object> {
  const client = await connect(urls, { secret })
  await client.put('page', 'välue')
  await client.put('bytes', Uint8Array.of(0, 255))
  const numbers = await Promise.all(Array.from({ length: 1000 }, () => client.increment('n')))
  const lock = await client.lock('page')
  const limit = { limit: 1, windowMs: 60_000 }
  const user = await connect(urls, { user: 'ann', password: 'correct horse' })
  const seen = {
    lock: [lock.token, lock.held, (await client.rateLimit('page', limit)).allowed],
    asUser: [await user.get('page'), await codeOf(user.put('page', 'x'))],
    value: await client.get('page'),
    bytes: [...((await client.getBytes('bytes')) ?? [])],
    counted: new Set(numbers).size,
    stale: await client.get('page', { consistency: 'stale' }),
    wrongSecret: await codeOf(connect(urls, { secret: `${secret}!` })),
    wrongOrigin: await connect(foreign).catch(({ code, message }) => `${code}: ${message}`),
    http: await overHttp(urls[0] as string, secret),
    node: 'process' in globalThis,
  }
  await lock.release()
  await user.close()
  await client.close()
  return seen
}

/** Without the library: a browser lets a page of another origin do only what the replica allows. */
async function overHttp(url: string, secret: string): Promise<unknown[]> {
  const headers = { Authorization: `Bearer ${secret}` }
  const key = `${url.replace('ws:', 'http:')}/kv/fetched`
  const put = await fetch(key, { method: 'PUT', body: 'by fetch', headers: { ...headers, 'If-None-Match': '*' } })
  const token = put.headers.get('Epaxos-Token') ?? ''
  const got = await fetch(`${key}?consistency=min`, { headers: { ...headers, 'Epaxos-Token': token } })
  const refused = await fetch(key, { headers: { Authorization: 'Bearer nothing' } })
  return [put.status, await got.text(), refused.status]
}

async function codeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'done',
    ({ code }: { code: string }) => code,
  )
}
