export { type RedisOptions, type RedisServer, serveRedis } from './server.ts'
