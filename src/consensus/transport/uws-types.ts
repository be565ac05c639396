/** What the peer server uses of uWebSockets.js 20.69. The package is optional, so the build cannot use its types. */

export interface UWebSockets {
  App(): App
  us_listen_socket_close(socket: ListenSocket): void
}

export type ListenSocket = object
export type SocketContext = object

export interface App {
  filter(onChange: (response: HttpResponse, change: number) => void): void
  ws<Data>(path: string, behavior: Behavior<Data>): void
  any(path: string, onRequest: (response: HttpResponse) => void): void
  listen(host: string, port: number, options: number, done: (socket: ListenSocket | false) => void): void
  close(): void
}

interface Behavior<Data> {
  readonly maxPayloadLength: number
  readonly maxBackpressure: number
  readonly closeOnBackpressureLimit: boolean
  readonly idleTimeout: number
  readonly sendPingsAutomatically: boolean
  upgrade(response: HttpResponse, request: HttpRequest, context: SocketContext): void
  open(socket: WebSocket<Data>): void
  message(socket: WebSocket<Data>, bytes: ArrayBuffer, isBinary: boolean): void
  drain(socket: WebSocket<Data>): void
  close(socket: WebSocket<Data>, code: number, reason: ArrayBuffer): void
}

export interface HttpRequest {
  getHeader(name: string): string
}

export interface HttpResponse {
  getRemoteAddressAsText(): ArrayBuffer
  upgrade<Data>(data: Data, key: string, protocol: string, extensions: string, context: SocketContext): void
  writeStatus(status: string): HttpResponse
  end(body: string, closes: boolean): void
  close(): void
}

export interface WebSocket<Data> {
  getUserData(): Data
  getBufferedAmount(): number
  send(message: string | Uint8Array, isBinary: boolean): void
  ping(): void
  end(code: number): void
  close(): void
}
