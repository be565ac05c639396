import type { Core } from '../../src/core/protocol/core.ts'

export const OLD_RULE: { readonly file: string; readonly from: string; readonly to: string }
export function loadOldCore(root: string): Promise<typeof Core>
