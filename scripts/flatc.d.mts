export function findFlatc(): string | null
