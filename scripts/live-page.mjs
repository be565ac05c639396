/** Bundles the dashboard into one HTML file that loads only its replica's data. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { build } from 'esbuild'

/** @returns {Promise<string>} the page */
export async function livePage(root) {
  const directory = join(root, 'src/tools/dashboard/live')
  const options = { bundle: true, minify: true, write: false, target: 'es2022', legalComments: 'none' }
  const [script, style, page] = await Promise.all([
    build({ ...options, entryPoints: [join(directory, 'main.ts')], format: 'iife' }),
    build({ ...options, entryPoints: [join(directory, 'live.css')] }),
    readFile(join(directory, 'page.html'), 'utf8'),
  ])
  const [code, css] = [script, style].map(({ outputFiles: [file] }) => file.text.trim().replaceAll('</', '<\\/'))
  const parts = { script: `<script>${code}</script>`, style: `<style>${css}</style>` }
  return page.replaceAll(/<!-- (\w+) -->/g, (_, name) => parts[name])
}
