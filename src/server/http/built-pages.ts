/**
 * Where a page for browsers may be, which the build has made: beside this program, or for the sources in `dist`, once
 * `npm run build` has run. A program that was bundled as CommonJS does not know where it is, and has no pages.
 */
export function builtPages(name: 'live' | 'playground'): URL[] {
  const here: string | undefined = import.meta.url
  if (here === undefined) return []
  // The paths start in dist/cli, dist/server/http and src/server/http.
  return ['../pages', '../../pages', '../../../dist/pages'].map((folder) => new URL(`${folder}/${name}.html`, here))
}
