import { type RouteTarget, RULES, targetOf } from '../../src/server/http/request.ts'
import { Role } from '../../src/store/encoding/roles.ts'
import { code, table } from './markdown.ts'

const INTRODUCTION = `These are all paths of the client port, except \`/client\`, the WebSocket endpoint of the client
library. [The HTTP API](../http.md) describes their parameters and bodies.

The role in the table must cover all keys. Where there is none, each key that a request accesses needs
[a role](../security.md). A path of the store responds with 404 if the cluster runs another state machine.`

/** What each request does. The page cannot be generated unless these are exactly the requests that `RULES` allows. */
const REQUESTS: Readonly<Record<string, string>> = {
  'GET /kv/KEY': '200 with the value, or 404',
  'PUT /kv/KEY': '204; the body is the value. With `?ttl=SECONDS`, the key expires; `?ttl=keep` keeps its TTL',
  'DELETE /kv/KEY': '204, or 404 if the key did not exist',
  'POST /kv/KEY/increment': '200 with the new value, or 409; the body is the integer to add, or empty for 1',
  'GET /list/KEY': '200 with the contents, or 409. Likewise for `hash`, `set`, `sorted-set` and `stream`',
  'POST /list/KEY/METHOD': '200 with the result of the method, or 409; the body is a JSON array of arguments',
  'GET /browse/KEY': '200 with the type, TTL, size and a page of elements, or 404',
  'GET /keys': '200 with a sorted page of keys',
  'GET /watch': '200 with a stream of changes',
  'POST /transaction': '200 with the results, or 409; the body has conditions and operations',
  'POST /call/NAME': '200 with the result of a JSON command, or 409; the body is a JSON array of arguments',
  'GET /timers':
    '200 with `timers`, a sorted page, and `next`. It takes `prefix`, `after` and `limit` like `/keys`. ' +
    '`failed=true` or `false` filters each page, which may leave it empty',
  'POST /timers/NAME/retry': '204: the timer is pending again; or 404 if it has not failed',
  'DELETE /timers/NAME': '204, or 404 if the timer did not exist',
  'GET /members': '200 with the membership',
  'POST /members': '200 with the new membership, or 409. It needs the role `admin`',
  'GET /users': '200 with the users. It needs the role `admin`',
  'PUT /users/NAME': '204: the user was created or updated. It needs the role `admin`',
  'DELETE /users/NAME': '204, or 404 if the user did not exist. It needs the role `admin`',
  'GET /status': '200 with the status of this replica, and the shards',
  'GET /': '200 with the dashboard, without authentication',
  'GET /events': '200 with a stream of cluster events',
  'GET /instances/ROW.SLOT': "200 with each member's view of the instance",
  'GET /metrics': '200 with the [metrics](metrics.md)',
  'GET /backup': '200 with a [backup](../backup.md)',
  'GET /livez': '200 while the process runs; by default without authentication',
  'GET /readyz':
    '200 if ready, 404 in a drain, otherwise 503 with the reason; by default without authentication. ' +
    '`?for=writes` also gives 503 if this replica refuses writes that others accept',
}

/** The paragraphs of the page on HTTP paths. Throws if a request lacks a description, or is not allowed. */
export function httpPage(): string[] {
  const missing = new Set(
    Object.entries(RULES).flatMap(([name, { methods }]) =>
      methods.filter((method) => method !== 'head').map((method) => `${method} ${name}`),
    ),
  )
  const rows = Object.entries(REQUESTS).map(([request, response]) => {
    const [verb = '', path = ''] = request.split(' ')
    const method = verb.toLowerCase()
    const { name } = targetOf(method, path)
    if (!missing.delete(`${method} ${name}`)) throw new Error(`RULES does not allow ${request}`)
    const { methods, isOfStore } = RULES[name]
    const verbs = method === 'get' && methods.includes('head') ? 'GET, HEAD' : verb
    return [verbs, code(path), response, roleOf(name, method), isOfStore ? 'yes' : '']
  })
  if (missing.size > 0) throw new Error(`scripts/reference-pages/http.ts does not describe ${[...missing].join(', ')}`)
  return ['# HTTP paths', INTRODUCTION, table(['method', 'path', 'response', 'role', 'of the store'], rows)]
}

function roleOf(target: RouteTarget['name'], method: string): string {
  const needed = RULES[target].role
  return code(Object.entries(Role).find(([, role]) => role === needed && method === 'get')?.[0] ?? '')
}
