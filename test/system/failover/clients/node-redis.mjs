import { createClient, createSentinel } from 'redis'
import { key, password, writeForever } from './calls.mjs'

// The recipe goes here.
await redis.on('error', console.error).connect()
await writeForever('redis', (id) => redis.rPush(key, `${id}`))
