/** Bundles the playground into one self-contained HTML file. */
import { createHash } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'
import { oldCore } from './old-rule.mjs'

/** @returns {Promise<string>} the page */
export async function playgroundPage(root) {
  const directory = join(root, 'src/tools/playground/page')
  const options = { bundle: true, minify: true, write: false, target: 'es2022', legalComments: 'none' }
  const [script, style, page] = await Promise.all([
    build({ ...options, entryPoints: [join(directory, 'main.ts')], format: 'iife', plugins: [oldCore(root)] }),
    build({ ...options, entryPoints: [join(directory, 'page.css')] }),
    readFile(join(directory, 'page.html'), 'utf8'),
  ])
  const [code, css] = [script, style].map(({ outputFiles: [file] }) => file.text.trim().replaceAll('</', '<\\/'))
  const hash = createHash('sha256').update(code).digest('base64')
  const policy = `default-src 'none'; script-src 'sha256-${hash}' 'wasm-unsafe-eval'; style-src 'unsafe-inline'`
  const parts = {
    policy: `<meta http-equiv="Content-Security-Policy" content="${policy}">`,
    style: `<style>${css}</style>`,
    script: `<script>${code}</script>`,
  }
  return page.replaceAll(/<!-- (\w+) -->/g, (_, name) => parts[name])
}
