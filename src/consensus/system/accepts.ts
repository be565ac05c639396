/**
 * The TCP connections that the ports of this process have accepted. An event loop accepts one per port and iteration,
 * so this count tells a busy replica that more may be waiting.
 */
export const accepts = { count: 0 }
