import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { extra } from '../../../scripts/extras/extras.ts'

const { parseAllDocuments } = extra('yaml')

export type Yaml = string | number | boolean | null | readonly Yaml[] | Mapping
type Mapping = { readonly [key: string]: Yaml }

/** The path of a file in `deploy/`. */
export function pathOf(name: string): string {
  return fileURLToPath(new URL(`../../../deploy/${name}`, import.meta.url))
}

/** The script that extracts `deploy/` of an older release into `previous/`. See test/README.md for the archive. */
export const EXTRACT_PREVIOUS = `mkdir previous; tar -xf '${pathOf('../build/previous.tar')}' -C previous deploy`

export function textOf(name: string): string {
  return readFileSync(pathOf(name), 'utf8')
}

type Servers = readonly { readonly port: number }[]

/** Returns the configuration of a proxy, with the loopback ports of a test for the proxy and for the HTTP servers. */
export function placed(name: string, servers: Servers, port: number, redisPort: number): string {
  return textOf(name)
    .replace(/10\.0\.0\.(\d):7000/g, (_, number) => `127.0.0.1:${servers[number - 1]?.port}`)
    .replace(/(bind|listen) 127.0.0.1:7000/, `$1 127.0.0.1:${port}`)
    .replace('bind 127.0.0.1:6400', `bind 127.0.0.1:${redisPort}`)
}

/** Returns HAProxy's configuration as {@link placed} does, and also with the ports of the Redis servers. */
export function placedHaproxy(servers: Servers, redis: Servers, port: number, redisPort: number): string {
  return placed('haproxy.cfg', servers, port, redisPort).replace(/10\.0\.0\.(\d):6400/g, (_, number) => {
    return `127.0.0.1:${redis[number - 1]?.port} port ${servers[number - 1]?.port}`
  })
}

/** Parses a file in `deploy/` as YAML 1.1, the version that Kubernetes reads. Throws if a document is invalid. */
function documentsOf(name: string): Yaml[] {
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

/** The queries of the alerts and of the dashboard. */
export function queries(): string[] {
  const [alerts] = documentsOf('alerts.yaml')
  const rules = at(alerts, 'groups', 0, 'rules') as Yaml[]
  const { panels } = JSON.parse(textOf('dashboard.json')) as { panels: { targets: { expr: string }[] }[] }
  const shown = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr))
  return [...rules.map((rule) => at(rule, 'expr') as string), ...shown]
}
