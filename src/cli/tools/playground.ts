import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { builtPages } from '../../server/http/built-pages.ts'
import { Exit } from '../base/output.ts'
import { printError } from '../base/print-error.ts'
import type { ParsedInput } from '../base/settings.ts'
import { configurationError } from '../base/settings.ts'
import { stopSignal, untilAborted } from '../base/stop.ts'
import type { playground } from '../definitions/commands.ts'

const HOST = '127.0.0.1'

const HEADERS = {
  'content-type': 'text/html; charset=utf-8',
  'cache-control': 'no-cache',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
}

export async function runPlayground({ settings }: ParsedInput<typeof playground.flags>): Promise<number> {
  const { port, out } = settings
  if (port !== undefined && out !== undefined) throw configurationError('--port and --out are mutually exclusive')
  const file = builtPages('playground').find((url) => existsSync(url))
  if (file === undefined) {
    printError('playground page not found; in a source tree, run `npm run build`')
    return Exit.failed
  }
  const page = readFileSync(file)
  return out === undefined ? servePage(page, port ?? 0) : writePage(page, out)
}

/** Writes `index.html` into the directory, unless it already exists. */
function writePage(page: Buffer, directory: string): number {
  const file = join(directory, 'index.html')
  try {
    mkdirSync(directory, { recursive: true })
    writeFileSync(file, page, { flag: 'wx' })
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    if (code === undefined) throw error
    printError(code === 'EEXIST' ? `${file} already exists and was not overwritten` : message)
    return Exit.failed
  }
  process.stdout.write(`${file}\n`)
  return Exit.done
}

/** Serves the page until the process is asked to stop. */
async function servePage(page: Buffer, port: number): Promise<number> {
  const stop = stopSignal()
  const server = createServer((request, response) => {
    const isHere = new URL(request.url ?? '/', 'http://page').pathname === '/'
    if (request.method !== 'GET' && request.method !== 'HEAD') response.writeHead(405, { allow: 'GET, HEAD' }).end()
    else if (isHere) response.writeHead(200, { ...HEADERS, 'content-length': page.length }).end(page)
    else response.writeHead(404).end()
  })
  try {
    await once(server.listen({ host: HOST, port, exclusive: true }), 'listening')
  } catch (error) {
    printError(`failed to serve the page: ${(error as Error).message}`)
    return Exit.failed
  }
  process.stdout.write(`http://${HOST}:${(server.address() as AddressInfo).port}/\n`)
  await untilAborted(stop)
  server.closeAllConnections()
  await new Promise((resolve) => server.close(resolve))
  return Exit.done
}
