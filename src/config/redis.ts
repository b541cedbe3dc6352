/** The address and limits of the Redis service. */

import { type Address, parseListen } from '../base/parse/address.ts'
import { mebibyte } from '../base/parse/size.ts'
import type { Reader } from './reader.ts'

export interface RedisConfig {
  /** A fixed loopback address for the plain listener, or another address for a TLS listener. */
  readonly listen: Address | undefined
  /** The size of one app's keys and values. */
  readonly appBytes: number
  readonly valueBytes: number
  readonly scriptSteps: number
  readonly scriptMemoryBytes: number
  /** Per app, on this node. */
  readonly connections: number
  /** Commands of one connection that are being executed, or queued by `MULTI`. */
  readonly pipelineDepth: number
  /** Replies and messages that one client has not read. */
  readonly backlogBytes: number
}

export function readRedis(read: Reader): RedisConfig {
  const text = read.text('FND_REDIS_LISTEN')
  const listen = parseListen(text)
  if (text !== '' && listen === undefined) {
    read.errors.push(`FND_REDIS_LISTEN: "${text}" is not host:port, for example 127.0.0.1:6379`)
  }
  return {
    listen,
    appBytes: read.size('FND_REDIS_MAX_BYTES', { min: 1024 }),
    valueBytes: read.size('FND_REDIS_MAX_VALUE', { min: 1024, max: 4 * mebibyte }),
    scriptSteps: read.count('FND_REDIS_MAX_SCRIPT_STEPS', { min: 1000 }),
    scriptMemoryBytes: read.size('FND_REDIS_MAX_SCRIPT_MEMORY', {
      min: mebibyte,
      max: 1024 * mebibyte,
    }),
    connections: read.count('FND_REDIS_MAX_CONNECTIONS', { min: 1 }),
    pipelineDepth: read.count('FND_REDIS_MAX_PIPELINE', { min: 1 }),
    backlogBytes: read.size('FND_REDIS_MAX_BACKLOG', { min: 1024 }),
  }
}
