import { fromLatin1 } from '../../core/base/bytes.ts'
import { ErrorCode } from '../../core/base/errors.ts'
import { MAX_PAGE_KEYS, readPage } from '../../store/encoding/queries.ts'
import { readTimer, timerCall, timersQuery } from '../../store/json/timer-commands.ts'
import { boundOf, encodeBytes, flagOf, type HttpCall, read, submit } from './key-routes.ts'
import { fieldsOf, keyPart, limitOf } from './request.ts'

/** Responds with a page of timers, and the query string of the next one or null. `failed` filters within the page. */
export function listTimers(call: HttpCall): void {
  const { after, after64, ...kept } = fieldsOf(call.head.query, ['prefix', 'after', 'after64', 'failed', 'limit'])
  const { prefix = '', limit = String(MAX_PAGE_KEYS) } = kept
  const failed = kept.failed === undefined ? undefined : flagOf('failed', kept.failed)
  const range = { prefix: keyPart('prefix', prefix), ...boundOf('after', after, after64) }
  read(timersQuery({ ...range, limit: limitOf(limit, MAX_PAGE_KEYS) }), 'linearizable', call, (result) => {
    const { entries, more } = readPage(result)
    const timers = entries.map(readTimer).filter(({ error }) => failed === undefined || failed === (error !== null))
    const last = `after64=${Buffer.from(entries.at(-1)?.key ?? []).toString('base64url')}`
    const fields = Object.entries(kept).map(([name, value]) => `${name}=${encodeBytes(fromLatin1(value))}`)
    call.reply.json({ timers, next: more ? `?${[...fields, last].join('&')}` : null })
  })
}

/** A POST retries a failed timer, and a DELETE removes any timer. */
export function changeTimer(name: string, call: HttpCall): void {
  const { reply, head } = call
  const isRetry = head.method === 'post'
  const { command, parse } = timerCall(isRetry ? 'retry' : 'delete', name)
  submit(command, call, (result) =>
    parse(result) ? reply.noContent() : reply.refuse(ErrorCode.notFound, `${isRetry ? 'failed ' : ''}timer not found`),
  )
}
