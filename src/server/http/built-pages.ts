/**
 * The candidate locations of a built HTML page: next to the running bundle or, when run from source, in `dist` after
 * `npm run build`. An application's CommonJS bundle may have no `import.meta.url`, and therefore no pages.
 */
export function builtPages(name: 'live' | 'playground'): URL[] {
  const here: string | undefined = import.meta.url
  if (here === undefined) return []
  // The paths start in dist, dist/cli and src/server/http.
  return ['pages', '../pages', '../../../dist/pages'].map((folder) => new URL(`${folder}/${name}.html`, here))
}
