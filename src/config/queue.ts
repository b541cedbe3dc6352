/** Limits of the durable queue. The leader's values apply. */

import type { Reader } from './reader.ts'

export interface QueueConfig extends Limits {
  /** The maximum size of a request body or of a stored response body. */
  readonly bodyBytesMax: number
  /** Hosts to which callers may have results sent: `host`, `host:port` or `*.domain`. */
  readonly callbackHosts: readonly string[]
}

const range = { min: 1, max: 2 ** 47 }

export interface Limits {
  /** Limit of waiting calls across all functions. */
  readonly waitingMax: number
  /** Limit of all stored bytes, for waiting and finished calls. */
  readonly bytesMax: number
  readonly idempotencyMax: number
  /** Limit of stored successful calls. The oldest are evicted, also when bytes run short. */
  readonly doneMax: number
}

export function readQueue(read: Reader): QueueConfig {
  const callbackHosts = read.list('FND_CALLBACK_HOSTS').map(host => host.toLowerCase())
  for (const host of callbackHosts) {
    if (/^((\*\.)?[\w.-]+|\[[\da-f:]+\])(:\d{1,5})?$/.test(host)) continue
    read.errors.push(`FND_CALLBACK_HOSTS: "${host}" is not host, host:port or *.domain`)
  }
  return {
    waitingMax: read.count('FND_QUEUE_MAX_CALLS', range),
    bytesMax: read.size('FND_QUEUE_MAX_BYTES', range),
    doneMax: read.count('FND_QUEUE_MAX_RESULTS', range),
    idempotencyMax: read.count('FND_QUEUE_MAX_KEYS', range),
    bodyBytesMax: read.size('FND_QUEUE_MAX_BODY', range),
    callbackHosts,
  }
}
