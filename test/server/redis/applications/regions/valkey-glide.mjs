/**
 * Increments one counter from a client at each port. Prints, as JSON, how many increments timed out in the client, and
 * the final value of the counter.
 *
 * The argument is JSON: `{ ports, increments, options }`, with the increments and the options of each client.
 */
import { GlideClient, Logger, TimeoutError } from '@valkey/valkey-glide'

const LONG_TIMEOUT_MS = 60_000
const { ports, increments, options } = JSON.parse(process.argv[2])

const open = (port, settings) =>
  GlideClient.createClient({
    addresses: [{ host: '127.0.0.1', port }],
    advancedConfiguration: { connectionTimeout: LONG_TIMEOUT_MS },
    ...settings,
  })

Logger.setLoggerConfig('off')
const clients = await Promise.all(ports.map((port) => open(port, options)))
let timeouts = 0
await Promise.all(
  clients.map(async (client) => {
    for (let i = 0; i < increments; i++) {
      await client.incr('counter').catch((error) => {
        if (!(error instanceof TimeoutError)) throw error
        timeouts++
      })
    }
  }),
)
const reader = await open(ports[0], { requestTimeout: LONG_TIMEOUT_MS })
console.log(JSON.stringify({ timeouts, counter: Number(await reader.get('counter')) }))
for (const client of [...clients, reader]) client.close()
