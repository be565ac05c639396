/** Raw requests with their expected statuses: legal but unusual ones, and illegal ones. */
export interface RequestCase {
  readonly title: string
  readonly bytes: Buffer
  readonly statuses: readonly number[]
  /** The server closes the connection after the last response. */
  readonly closes: boolean
}

/** With these lines and an empty one; the body follows. */
function request(line: string, lines: readonly string[], body = ''): string {
  return `${[line, ...lines].join('\r\n')}\r\n\r\n${body}`
}

const get = (lines: readonly string[], body = '') => request('GET /livez HTTP/1.1', lines, body)
const put = (lines: readonly string[], body: string) =>
  request('PUT /kv/odd HTTP/1.1', ['Host: localhost', ...lines], body)
const HOST = 'Host: localhost'
const CHUNKED = 'Transfer-Encoding: chunked'
const WEBSOCKET = [
  'Upgrade: websocket',
  'Connection: Upgrade',
  'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==',
  'Sec-WebSocket-Version: 13',
]

const legal: readonly (readonly [string, string, readonly number[]])[] = [
  ['a plain request', get([HOST]), [200]],
  ['an empty line before the request', `\r\n${get([HOST])}`, [200]],
  ['names in any case, blanks around the value', get(['hOST:localhost  ', 'ACCEPT:\t*/*']), [200]],
  ['an empty Host', get(['Host:']), [200]],
  ['HTTP/1.0 that is kept alive', request('GET /livez HTTP/1.0', ['Connection: keep-alive']), [200]],
  ['the absolute form', request('GET http://localhost/livez HTTP/1.1', ['Host: elsewhere.example']), [200]],
  ['the absolute form with a port', request('GET HTTP://127.0.0.1:80/livez HTTP/1.1', [HOST]), [200]],
  ['the absolute form without a path', request('GET http://localhost HTTP/1.1', [HOST]), [200]],
  ['the form of OPTIONS *', request('OPTIONS * HTTP/1.1', [HOST]), [404]],
  ['a foreign host in the absolute form', request('GET http://elsewhere.example/livez HTTP/1.1', [HOST]), [403]],
  ['a body in chunks', put([CHUNKED], '3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n'), [204]],
  ['chunks with extensions and a trailer', put([CHUNKED], '3;a=b\r\nabc\r\n0\r\nX: y\r\n\r\n'), [204]],
  ['an empty body of no chunk', put([CHUNKED], '0\r\n\r\n'), [204]],
  ['a body that means nothing', get([HOST, 'Content-Length: 5'], 'hello'), [200]],
  ['one in chunks', get([HOST, CHUNKED], '5\r\nhello\r\n0\r\n\r\n'), [200]],
  ['one of a DELETE', request('DELETE /kv/none HTTP/1.1', [HOST, 'Content-Length: 5'], 'hello'), [404]],
  ['a body that is waited for', put(['Content-Length: 3', 'Expect: 100-continue'], 'abc'), [100, 204]],
  ['pipelined requests', get([HOST]).repeat(3), [200, 200, 200]],
  [
    'a write and a read that do not wait',
    put(['Content-Length: 1'], 'x') + request('GET /kv/odd HTTP/1.1', [HOST]) + get([HOST]),
    [204, 200, 200],
  ],
  [
    'the offer of HTTP/2, and a request after it',
    get([HOST, 'Connection: Upgrade, HTTP2-Settings', 'Upgrade: h2c', 'HTTP2-Settings: AAMAAABkAARAAAAAAAIAAAAA']) +
      get([HOST]),
    [200, 200],
  ],
  ['a WebSocket of the client library', request('GET /client HTTP/1.1', [HOST, ...WEBSOCKET]), [101]],
]

/** Legal, but the last on their connection. */
const lastOnes: readonly (readonly [string, string, readonly number[]])[] = [
  ['HTTP/1.0 without a Host', request('GET /livez HTTP/1.0', []), [200]],
  ['a request that asks to close', get([HOST, 'Connection: close']), [200]],
]

const illegal: readonly (readonly [string, string, number])[] = [
  ['a length that is no number', get([HOST, 'Content-Length: zero']), 400],
  ['an unknown coding', get([HOST, 'Transfer-Encoding: morse']), 400],
  ['a length and a coding', put(['Content-Length: 15', CHUNKED], '5\r\nhello\r\n0\r\n\r\n'), 400],
  ['a chunk without a size', put([CHUNKED], 'hello\r\n0\r\n\r\n'), 400],
  ['two sessions', get([HOST, 'Epaxos-Session: a', 'epaxos-session: b']), 400],
  ['no host', get([]), 400],
  ['a host with a blank', get(['Host: local host']), 400],
  ['a line without a colon', get([HOST, 'garbage']), 400],
  ['a WebSocket on the path of a key', request('GET /kv/odd HTTP/1.1', [HOST, ...WEBSOCKET]), 400],
  ['a WebSocket that is a PUT', request('PUT /kv/odd HTTP/1.1', [HOST, ...WEBSOCKET, 'Content-Length: 0']), 400],
  ['half a WebSocket', get([HOST, 'Upgrade: websocket']), 400],
  ['a WebSocket without a key', request('GET /client HTTP/1.1', [HOST, ...WEBSOCKET.slice(0, 2)]), 400],
  ['a WebSocket with two keys', request('GET /client HTTP/1.1', [HOST, ...WEBSOCKET, WEBSOCKET[2] as string]), 400],
  [
    'a WebSocket of another version',
    request('GET /client HTTP/1.1', [HOST, ...WEBSOCKET.slice(0, 3), 'Sec-WebSocket-Version: 8']),
    400,
  ],
  ['a WebSocket with a body', request('GET /client HTTP/1.1', [HOST, ...WEBSOCKET, 'Content-Length: 5'], 'hello'), 400],
  [
    'a WebSocket with a body in chunks',
    request('GET /client HTTP/1.1', [HOST, ...WEBSOCKET, CHUNKED], '0\r\n\r\n'),
    400,
  ],
  ['a WebSocket that is a POST', request('POST /client HTTP/1.1', [HOST, ...WEBSOCKET]), 400],
  [
    'a WebSocket of a foreign page',
    request('GET /client HTTP/1.1', [HOST, ...WEBSOCKET, 'Origin: http://elsewhere.example']),
    403,
  ],
  ['a tunnel', request('CONNECT localhost:80 HTTP/1.1', [HOST]), 405],
  ['the preface of HTTP/2', 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n', 400],
  ['no version', 'GET /livez\r\n\r\n', 505],
  ['the version HTTP/2.0', request('GET /livez HTTP/2.0', [HOST]), 505],
  ['the version HTTP/9.9', request('GET /livez HTTP/9.9', [HOST]), 400],
  ['no path', request('GET HTTP/1.1', [HOST]), 400],
  ['a relative path', request('GET livez HTTP/1.1', [HOST]), 400],
  ['another scheme', request('GET ftp://localhost/livez HTTP/1.1', [HOST]), 400],
  ['the greeting of TLS', '\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03', 400],
  ['a path that is refused, with a body', request('POST /nowhere HTTP/1.1', [HOST, 'Content-Length: 5'], 'hello'), 404],
  [
    'a method that is refused, with a body',
    request('PATCH /kv/odd HTTP/1.1', [HOST, 'Content-Length: 5'], 'hello'),
    405,
  ],
  ['a body above the limit', put(['Content-Length: 1048577'], 'hello'), 413],
  ['the same, waited for', put(['Content-Length: 1048577', 'Expect: 100-continue'], ''), 413],
]

/** A refusal ends the connection. */
const refused = illegal.map(([title, text, status]) => [title, text, [status]] as const)

const offer = put(['Content-Length: 3', 'Connection: Upgrade', 'Upgrade: h2c'], 'abc')

export const REQUESTS: readonly RequestCase[] = [
  // Node may drop what follows this upgrade request, so its response closes the connection.
  caseOf(['the offer of HTTP/2 with a body', offer + get([HOST]), [204]], true),
  ...legal.map((one) => caseOf(one, false)),
  ...lastOnes.map((one) => caseOf(one, true)),
  ...refused.map((one) => caseOf(one, true)),
]

function caseOf([title, text, statuses]: readonly [string, string, readonly number[]], closes: boolean): RequestCase {
  return { title, bytes: Buffer.from(text, 'latin1'), statuses, closes }
}
