import { Redis } from 'ioredis'
import { key, password, writeForever } from './calls.mjs'

// The recipe goes here.
const redis = new Redis(connection).on('error', console.error)
await writeForever('ioredis', (id) => redis.rpush(key, id))
