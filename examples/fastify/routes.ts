// The HTTP API of the shop.
import { CallError, CommandError } from 'epaxos'
import type { FastifyInstance } from 'fastify'
import type { Shop } from './commands.ts'

const NAME = { type: 'string', minLength: 1, maxLength: 100 }
const COUNT = { type: 'integer', minimum: 1, maximum: 1_000_000 }

function objectOf(properties: Record<string, object>) {
  return { type: 'object', properties, required: Object.keys(properties) }
}

export function addRoutes(app: FastifyInstance, db: Shop): void {
  app.post<{ Params: { item: string }; Body: { count: number } }>(
    '/stock/:item',
    { schema: { params: objectOf({ item: NAME }), body: objectOf({ count: COUNT }) } },
    async ({ params, body }) => ({ stock: await db.call('restock', params.item, body.count) }),
  )

  app.put<{ Params: { id: string }; Body: { item: string; count: number } }>(
    '/orders/:id',
    { schema: { params: objectOf({ id: NAME }), body: objectOf({ item: NAME, count: COUNT }) } },
    ({ params, body }) => db.call('placeOrder', params.id, body.item, body.count),
  )

  app.get<{ Params: { id: string } }>(
    '/orders/:id',
    { schema: { params: objectOf({ id: NAME }) } },
    async ({ params }, reply) => (await db.call('order', params.id)) ?? reply.code(404).send({ code: 'not_found' }),
  )

  app.setErrorHandler((error, _request, reply) => {
    if (!(error instanceof CommandError)) throw error
    // 409: the command has rejected the call. 503: it was not applied. 504: it may have been.
    const status = error instanceof CallError ? 409 : error.outcome === 'refused' ? 503 : 504
    return reply.code(status).send({ code: error.code, message: error.message })
  })
}
