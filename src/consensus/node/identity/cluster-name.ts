const CLUSTER_NAME = /^[A-Za-z0-9._-]{1,64}$/

export function isClusterName(text: string): boolean {
  return CLUSTER_NAME.test(text)
}
