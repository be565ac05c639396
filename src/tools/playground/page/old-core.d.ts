/** Made by scripts/playground/old-rule.mjs for pages only. */
declare module 'epaxos:old-core' {
  export { Core } from '../../../consensus/protocol/core.ts'
}
