import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Node, SyntaxKind } from 'typescript/ast'
import { API, type Checker, SymbolFlags, type Symbol as TypeScriptSymbol } from 'typescript/sync'
import { block, code } from './markdown.ts'

const INTRODUCTION = `These are the exports of each entry point, with their docstrings. An export that several of them
share is described at the first. [Errors](../errors.md) explains the codes.`

/** The parts that some kinds of declarations have. */
type Declaration = Node & { body?: Node; initializer?: Node; type?: Node; members?: readonly Node[] & { pos: number } }

/** The paragraphs of the page on options and methods, for the entry points in the package.json of `root`. */
export function apiPage(root: string): string[] {
  const { name, exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    name: string
    exports: Record<string, { default?: string }>
  }
  const entries = Object.entries(exports)
    .filter(([, target]) => target.default?.endsWith('.js'))
    .map(([path, target]) => ({
      specifier: name + path.slice(1),
      source: join(root, (target.default as string).replace('dist', 'src').replace(/js$/, 'ts')),
    }))
    // The main entry point re-exports much of the others, so it comes last.
    .toSorted((a, b) => Number(a.specifier === name) - Number(b.specifier === name))
  const api = new API({ cwd: root })
  try {
    const { options, fileNames } = api.parseConfigFile(join(root, 'tsconfig.build.json'))
    const program = api.createProgram(fileNames, options)
    const { checker } = program.getProject()
    const modules = entries.map(({ specifier, source }) => {
      const exported = checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(source)!)!)
      const symbols = exported.map((one) => [one.name, resolved(checker, one)] as const)
      return { specifier, symbols: symbols.toSorted(([a], [b]) => (a.toLowerCase() < b.toLowerCase() ? -1 : 1)) }
    })
    const all = new Set(modules.flatMap(({ symbols }) => symbols.flatMap(([, symbol]) => declarationsOf(symbol))))
    const described = new Set<TypeScriptSymbol>()
    const sections = modules.flatMap(({ specifier, symbols }) => {
      const shared = symbols.filter(([, symbol]) => described.has(symbol)).map(([name]) => code(name))
      const own = symbols.filter(([, symbol]) => !described.has(symbol))
      for (const [, symbol] of own) described.add(symbol)
      return [
        `## ${specifier}`,
        shared.length === 0 ? '' : `It also exports ${shared.join(', ')}.`,
        ...own.flatMap(([name, symbol]) => [`### ${name}`, ...describe(checker, symbol, all)]),
      ]
    })
    const contents = modules.map(({ specifier }) => `- [${code(specifier)}](#${specifier.replace('/', '')})`)
    return ['# Options and methods', INTRODUCTION, contents.join('\n'), ...sections]
  } finally {
    api.close()
  }
}

function resolved(checker: Checker, symbol: TypeScriptSymbol): TypeScriptSymbol {
  return symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol
}

/** The public declarations in this project, without the implementation of an overloaded function. */
function declarationsOf(symbol: TypeScriptSymbol): Declaration[] {
  const all = symbol.declarations.filter(({ path }) => !path.includes('node_modules')).map((one) => one.resolve()!)
  return withoutHidden(all)
}

function withoutHidden(all: readonly Declaration[]): Declaration[] {
  const isOverloaded = all.some(
    ({ kind, body }) => body === undefined && all.some((one) => one.kind === kind && one.body),
  )
  return all.filter((one) => {
    const isHidden =
      /^(\w+ )*(private |protected |\*?#)/.test(one.getText()) || /^Internal\b|@internal/.test(commentOf(one))
    return !isHidden && !(isOverloaded && one.body !== undefined)
  })
}

/** @param exported the declarations that have a section: their members are not repeated where they are inherited */
function describe(checker: Checker, symbol: TypeScriptSymbol, exported: ReadonlySet<Node>): string[] {
  const own = declarationsOf(symbol)
  const types = [
    ...(symbol.flags & (SymbolFlags.Class | SymbolFlags.Variable) ? [checker.getTypeOfSymbol(symbol)] : []),
    ...(symbol.flags & (SymbolFlags.Class | SymbolFlags.Interface) ? [checker.getDeclaredTypeOfSymbol(symbol)] : []),
  ]
  const constructors = own.flatMap(({ members = [] }) => members.filter(({ kind }) => kind === SyntaxKind.Constructor))
  const properties = types.flatMap((type) => checker.getPropertiesOfType(type)).flatMap(declarationsOf)
  const members = [...withoutHidden(constructors), ...properties]
    .filter(({ parent }) => own.includes(parent) || !exported.has(parent))
    .map((member) => {
      const signature = signatureOf(checker, member)
        .replaceAll(/\/\*\*.*?\*\//gs, '')
        .replaceAll(/\s+/g, ' ')
      const item = `- ${code(signature.replaceAll(/(?<=\() |,? (?=\))/g, ''))}\n${commentOf(member)}`
      return item.trim().replaceAll(/\n(?=.)/g, '\n  ')
    })
  return [...own.flatMap((one) => [block(signatureOf(checker, one)), commentOf(one)]), members.join('\n')]
}

/** The source text up to the members, the body or the value, with the inferred type if it declares none. */
function signatureOf(checker: Checker, declaration: Declaration): string {
  const { body, initializer, members, type, kind } = declaration
  const end = members === undefined ? (body ?? initializer)?.pos : members.pos - 1
  const text = declaration.getSourceFile().text.slice(declaration.getStart(), end ?? declaration.end)
  const head = text.replaceAll(/(?<=^(\w+ )*)(export|override|readonly|async) /g, '').replace(/\s*[=:]?\s*$/, '')
  if (type !== undefined || initializer === undefined) return head
  const isTable = kind === SyntaxKind.VariableDeclaration && initializer.getText().startsWith('{')
  return isTable ? `const ${head}` : `${head}: ${checker.typeToString(checker.getTypeAtLocation(declaration))}`
}

/** The docstring as Markdown; empty if there is none. */
function commentOf(declaration: Node): string {
  const holder = declaration.kind === SyntaxKind.VariableDeclaration ? declaration.parent.parent : declaration
  const text = holder.jsDoc?.at(-1)?.getText() ?? ''
  // The text of a docstring node begins with the line comments before it.
  return text
    .slice(text.indexOf('/**') + 3, -2)
    .replaceAll(/^ *\* ?/gm, '')
    .trim()
    .replaceAll(/\{@link\s+([^}]+)\}/g, '`$1`')
    .replaceAll(/^@param (\w+)/gm, '\n`$1`:')
    .replaceAll(/^@(returns|throws)/gm, '\nIt $1')
    .replaceAll(/^```\w+/gm, '```')
    .replaceAll(/\n{3,}/g, '\n\n')
    .trim()
}
