// Serves this directory, with the worker bundled: `node examples/core/browser/serve.mjs [PORT]`.
import { context } from 'esbuild'

const folder = import.meta.dirname
const options = { entryPoints: [`${folder}/worker.mjs`], outdir: folder, bundle: true, format: 'esm', write: false }
const bundler = await context(options)
const { port } = await bundler.serve({ host: '127.0.0.1', port: Number(process.argv[2] ?? 7200), servedir: folder })
console.log(`open http://127.0.0.1:${port}/`)
