/**
 * An esbuild plugin by which a bundle loads the CommonJS packages of the project by `require`: `import` has Node.js
 * read each of their files twice, first for the names that they export.
 */
// @peculiar/x509, which is loaded below to list its exports, needs this to be loaded first.
import 'reflect-metadata'
import { createRequire } from 'node:module'

const require = createRequire(import.meta.url)
const { dependencies } = require('../package.json')

/** When loaded with `require`, lmdb does not find its binary under a path that contains `#` or `%`. */
const IMPORTED = ['lmdb']

/** What must be loaded before a package. Bundles that share chunks do not keep the order of their imports. */
const PRELOADED = { '@peculiar/x509': ['reflect-metadata'] }

/** An `import` of this module runs its getters, which load undici: a sixth of the startup time. */
const HTTP = 'node:http'
const HTTP_GETTERS = ['WebSocket', 'CloseEvent', 'MessageEvent']

export const requiredPackages = {
  name: 'required packages',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^[^./]/ }, ({ path, kind }) => {
      if (kind === 'entry-point') return null
      const isCommonJs = path === HTTP || (path in dependencies && !IMPORTED.includes(path))
      const isRequired = kind === 'import-statement' && isCommonJs
      return isRequired ? { path, namespace: 'required' } : { path, external: true }
    })
    onLoad({ filter: /./, namespace: 'required' }, ({ path }) => {
      const omitted = path === HTTP ? HTTP_GETTERS : ['default']
      const names = Object.keys(require(path)).filter((name) => !omitted.includes(name))
      const loads = [...(PRELOADED[path] ?? []), path].map((name) => `createRequire(import.meta.url)('${name}')`)
      const load = `import { createRequire } from 'node:module'; const all = (${loads})`
      return { contents: `${load}; export default all; export const { ${names} } = all` }
    })
  },
}
