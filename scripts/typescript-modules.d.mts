export function moduleOf(path: string): Promise<string | null>
export function makeModules(paths: readonly string[]): Promise<void>
export function patchedSourceOf(path: string, texts: ReadonlyMap<string, string>): Promise<string>
