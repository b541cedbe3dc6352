/** Adds globals and fixes to Bun, so that code runs as on the platform that it was written for. */

import type { ServerInterceptor } from './listen.ts'
import { awslambda } from './platforms/lambda.ts'
import { installWorkerEvents } from './platforms/service-worker.ts'
import { WebSocketPair } from './websocket.ts'

export function installRuntime(interceptor: ServerInterceptor): void {
  Object.assign(globalThis, { awslambda, WebSocketPair })
  installFetch(interceptor)
  installWorkerEvents()
}

/**
 * Bun decompresses a response body but keeps its Content-Encoding header. Code that forwards the
 * response would send a header that no longer matches the body.
 */
function installFetch(interceptor: ServerInterceptor): void {
  const fetch = globalThis.fetch
  const decoding = async (input: string | URL | Request, init?: BunFetchRequestInit) => {
    const unix = interceptor.socketOfUrl(input)
    const response = await fetch(input, unix === undefined ? init : { unix, ...init })
    if (response.headers.has('content-encoding') && init?.decompress !== false) {
      response.headers.delete('content-encoding')
      response.headers.delete('content-length')
    }
    return response
  }
  globalThis.fetch = Object.assign(decoding, { preconnect: fetch.preconnect })
}
