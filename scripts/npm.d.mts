export const NPM: readonly string[]
