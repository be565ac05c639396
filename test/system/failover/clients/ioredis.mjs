import { readFileSync } from 'node:fs'
import { Redis } from 'ioredis'
import { ca, key, password, writeForever } from './calls.mjs'

// The recipe goes here.
if (ca !== '') connection.tls = { ca: readFileSync(ca) }
const redis = new Redis(connection).on('error', console.error)
await writeForever('ioredis', (id) => redis.rpush(key, id))
