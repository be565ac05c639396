// Generates the API reference from the declarations in dist/: `npm run reference`. It writes HTML to build/reference.
// Needs `npm ci --prefix scripts/reference`.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Application, Converter } from 'typedoc'
import { load as documentUnexported } from 'typedoc-plugin-missing-exports'

const root = join(import.meta.dirname, '../..')
const { name, exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))

/** The name under which users import each declaration file, such as `epaxos/client`. */
const specifiers = new Map(
  Object.entries(exports)
    .filter(([, target]) => target.default?.endsWith('.js'))
    .map(([path, { types }]) => [join(root, types), name + path.slice(1)]),
)

const application = await Application.bootstrapWithPlugins({
  // Public signatures and comments mention names that cannot be imported. Those get a section of their own.
  plugin: [documentUnexported],
  internalModule: 'not exported',
  includeDocCommentReferences: true,
  entryPoints: [...specifiers.keys()],
  tsconfig: join(import.meta.dirname, 'tsconfig.json'),
  name,
  readme: 'none',
  disableSources: true,
  excludeExternals: true,
  excludeInternal: true,
})
application.converter.on(Converter.EVENT_CREATE_DECLARATION, (context, reflection) => {
  if (reflection.parent !== context.project) return
  reflection.name = specifiers.get(context.getSymbolFromReflection(reflection).declarations[0].fileName)
})

const project = await application.convert()
if (project === undefined) process.exit(1)
application.validate(project)
await application.generateDocs(project, join(root, 'build/reference'))
if (application.logger.hasErrors()) process.exit(1)
