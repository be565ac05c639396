/** The programs that package.json pins. Their packages have one binary each, which needs no install script. */
import { join } from 'node:path'

export const MODULES = join(import.meta.dirname, 'node_modules')

const IS_ARM = process.arch === 'arm64'

export const BUN = join(MODULES, `@oven/bun-linux-${IS_ARM ? 'aarch64' : 'x64'}/bin/bun`)
export const DENO = join(MODULES, `@deno/linux-${process.arch}-glibc/deno`)
export const WORKERD = join(MODULES, `@cloudflare/workerd-linux-${IS_ARM ? 'arm64' : '64'}/bin/workerd`)
