/** Adds globals and fixes to Bun, so that code runs as on the platform that it was written for. */

import { join } from 'node:path'
import type { Manifest } from '../model/manifests/manifest.ts'
import { isDecodedByFetch } from './fixes/decoded.ts'
import { globalDispatcher } from './fixes/dispatcher/choice.ts'
import { preloadInChildren, preloadInNodeThreads } from './fixes/inheritance.ts'
import { bundledPreload, fixesPreloadName, preloadName } from './fixes/names.ts'
import { WebSocketPair } from './forms/websocket.ts'
import type { ServerInterceptor } from './listen.ts'
import { awslambda } from './platforms/lambda.ts'
import { installWorkerEvents } from './platforms/service-worker.ts'

export function installRuntime(
  interceptor: ServerInterceptor,
  { preloads, noThreads }: Pick<Manifest, 'preloads' | 'noThreads'>,
): void {
  const fixesPath = join(import.meta.dir, 'bin', fixesPreloadName)
  if (!noThreads) preloadInNodeThreads(fixesPath)
  // The preload has installed the fixes, but the function's variables have replaced `BUN_OPTIONS`.
  preloadInChildren(fixesPath)
  // The bundle's copy then does nothing. `writeRunFiles` puts this one beside the runtime.
  if (preloads?.includes(bundledPreload)) require(join(import.meta.dir, 'bin', preloadName))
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
    // The option `unix` would bypass a dispatcher, which may be a guard against local addresses.
    const unix = globalDispatcher() === undefined ? interceptor.socketOfUrl(input) : undefined
    const response = await fetch(input, unix === undefined ? init : { unix, ...init })
    const encoding = response.headers.get('content-encoding')
    if (encoding === null || init?.decompress === false) return response
    const method = init?.method ?? (input instanceof Request ? input.method : 'GET')
    if (isDecodedByFetch(encoding, method)) {
      response.headers.delete('content-encoding')
      response.headers.delete('content-length')
    }
    return response
  }
  globalThis.fetch = Object.assign(decoding, { preconnect: fetch.preconnect })
}
