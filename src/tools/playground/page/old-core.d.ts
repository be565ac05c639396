/** Made by scripts/playground/old-rule.mjs for pages only. */
declare module 'epaxos:old-core' {
  export { Core } from '../../../core/protocol/core.ts'
}
