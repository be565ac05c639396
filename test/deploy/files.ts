import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { parseAllDocuments } from 'yaml'

export type Yaml = string | number | boolean | null | readonly Yaml[] | Mapping
type Mapping = { readonly [key: string]: Yaml }

/** The path of a file in `deploy/`. */
export function pathOf(name: string): string {
  return fileURLToPath(new URL(`../../deploy/${name}`, import.meta.url))
}

export function textOf(name: string): string {
  return readFileSync(pathOf(name), 'utf8')
}

/** Parses a file in `deploy/` as YAML 1.1, the version that Kubernetes reads. Throws if a document is invalid. */
export function documentsOf(name: string): Yaml[] {
  return parseAllDocuments(textOf(name), { version: '1.1' }).map((document) => {
    if (document.errors.length > 0) throw document.errors[0]
    return document.toJS()
  })
}

/** The value at the end of these keys. Throws if there is none. */
export function at(value: Yaml | undefined, ...keys: readonly (string | number)[]): Yaml {
  const found = keys.reduce<Yaml | undefined>((one, key) => (one as Mapping | undefined)?.[key], value)
  if (found === undefined) throw new Error(`nothing at ${keys.join('.')}`)
  return found
}

/** The lines of a file of variables. */
export function variablesOf(text: string): Record<string, string> {
  return Object.fromEntries([...text.matchAll(/^(\w+)=(.*)$/gm)].map(([, name, value]) => [name, value]))
}

/** What the image of the Dockerfile runs, and with which variables. */
export function image(): { entryPoint: string[]; healthCheck: string[]; env: Record<string, string> } {
  const text = textOf('Dockerfile').replaceAll('\\\n', '')
  const wordsAfter = (start: RegExp) => JSON.parse(start.exec(text)?.[1] as string) as string[]
  const env = [...text.matchAll(/^ENV (.*)$/gm)].flatMap(([, line = '']) =>
    line.split(' ').map((one) => one.split('=')),
  )
  return {
    entryPoint: wordsAfter(/^ENTRYPOINT (.*)$/m),
    healthCheck: wordsAfter(/^HEALTHCHECK .*CMD (.*)$/m),
    env: Object.fromEntries(env.filter(([name]) => name !== 'PATH')),
  }
}

/** The steps of the Dockerfile that install the package, with another directory instead of `/opt/epaxos`. */
export function installSteps(folder: string): string[] {
  const steps = textOf('Dockerfile')
    .replaceAll('\\\n', '')
    .matchAll(/^RUN (.*\/opt\/epaxos.*)$/gm)
  return [...steps].map(([, step = '']) => step.replaceAll('/opt/epaxos', folder))
}

/** The object of Kubernetes of this kind; the first, if there are more. */
export function manifest(kind: string): Yaml {
  return documentsOf('kubernetes.yaml').find((one) => at(one, 'kind') === kind) as Yaml
}

/** The container of each pod: its command, and the variables that the manifest sets. */
export function container(): { command: string[]; env: Record<string, string>; spec: Yaml } {
  const spec = at(manifest('StatefulSet'), 'spec', 'template', 'spec', 'containers', 0)
  return { command: at(spec, 'command') as string[], env: variablesIn(spec), spec }
}

/** The variables of a container; the namespace is `test`. */
export function variablesIn(spec: Yaml): Record<string, string> {
  return Object.fromEntries((at(spec, 'env') as Mapping[]).map(({ name, value }) => [name, value ?? 'test']))
}

/** The queries of the alerts and of the dashboard. */
export function queries(): string[] {
  const [alerts] = documentsOf('alerts.yaml')
  const rules = at(alerts, 'groups', 0, 'rules') as Yaml[]
  const { panels } = JSON.parse(textOf('dashboard.json')) as { panels: { targets: { expr: string }[] }[] }
  const shown = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr))
  return [...rules.map((rule) => at(rule, 'expr') as string), ...shown]
}
