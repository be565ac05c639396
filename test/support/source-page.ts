import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { transform } from 'esbuild'
import type { Page } from 'playwright-core'
import { withPage } from './browser.ts'

const IMPORTS = { imports: { flatbuffers: '/node_modules/flatbuffers/mjs/flatbuffers.js' } }
const HTML = `<!doctype html><script type="importmap">${JSON.stringify(IMPORTS)}</script>`
const MODULE = /^\/(src|test|node_modules\/flatbuffers\/mjs)\/[\w/-]+\.[jt]s$/

/** Runs `use` with a page that can import the project's sources without a bundler, as in `import('/src/…')`. */
export async function withSourcePage(use: (page: Page) => Promise<void>): Promise<void> {
  const server = createServer(({ url = '/' }, response) => {
    respond(url, response).catch((error: unknown) => response.writeHead(500).end(String(error)))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  try {
    await withPage(async (page) => {
      await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`)
      await use(page)
    })
  } finally {
    await once(server.close(), 'close')
  }
}

async function respond(url: string, response: ServerResponse): Promise<void> {
  if (url === '/') response.writeHead(200, { 'content-type': 'text/html' }).end(HTML)
  else if (MODULE.test(url)) {
    const source = await readFile(new URL(`../..${url}`, import.meta.url), 'utf8')
    const { code } = await transform(source, { loader: 'ts', target: 'es2022' })
    response.writeHead(200, { 'content-type': 'text/javascript' }).end(code)
  } else response.writeHead(404).end()
}
