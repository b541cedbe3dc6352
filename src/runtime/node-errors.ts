/**
 * Keeps a `node:http` handler that fails from looking successful: Bun ends its response with status
 * 200. The first two functions also run from their source text, so they use nothing of this file.
 */

import type { Server, ServerResponse } from 'node:http'
import { followExpressRoutes } from './stops/express-routes.ts'
import { watchHandler } from './stops/node-handlers.ts'
import { describeThrown } from './thrown.ts'

type Http = typeof import('node:http')
type Emit = (event: string, ...args: unknown[]) => boolean

/** Makes `response.destroy()` break the connection, as on Node. A failed `pipeline` calls it. */
export function cutDestroyedResponses({ ServerResponse: { prototype } }: Http): void {
  const { destroy } = prototype
  prototype.destroy = function (error) {
    if (!this.writableEnded) this.socket?.destroy?.()
    return destroy.call(this, error)
  }
}

/** In a web service, an exception of a handler stays uncaught, as on Node. */
export function rethrowHandlerErrors(cut: typeof cutDestroyedResponses): void {
  const install = (http: Http) => {
    cut(http)
    for (const { Server } of [http, process.getBuiltinModule('node:https')]) {
      const emit = Server.prototype.emit as Emit
      Server.prototype.emit = function (event: string, ...args: unknown[]) {
        try {
          return emit.call(this, event, ...args)
        } catch (error) {
          const response = args[1]
          if (response instanceof http.ServerResponse && !response.writableEnded) response.destroy()
          throw error
        }
      }
    }
  }
  // `node:http` listens through this. Other programs are spared the time to load that module.
  const { serve } = Bun
  let isInstalled = false
  Bun.serve = ((options: Parameters<typeof serve>[0]) => {
    if (!isInstalled && 'onNodeHTTPRequest' in options) {
      isInstalled = true
      install(process.getBuiltinModule('node:http'))
    }
    return serve(options)
  }) as typeof serve
}

/** An HTTPS server does not inherit from the HTTP server. */
export function serverPrototypes(): Server[] {
  return [require('node:http').Server.prototype, require('node:https').Server.prototype]
}

/** In a function, a handler that throws or rejects fails only its own call. */
export function catchHandlerErrors(http: Http): void {
  cutDestroyedResponses(http)
  for (const prototype of serverPrototypes()) catchRequestErrors(prototype)
}

function catchRequestErrors(prototype: Server): void {
  const emit = prototype.emit as Emit
  prototype.emit = function (event: string, ...args: unknown[]) {
    if (event !== 'request') return emit.call(this, event, ...args)
    const listeners = this.rawListeners(event)
    const response = args[1] as ServerResponse
    try {
      for (const listener of listeners) {
        followExpressRoutes(listener)
        const result: unknown = Reflect.apply(listener, this, args)
        if (result instanceof Promise) watchHandler(result, response, failCall)
      }
    } catch (error) {
      failCall(response, error)
    }
    return listeners.length > 0
  }
}

function failCall(response: ServerResponse, error: unknown): void {
  console.error('Error in function:', error)
  if (response.writableEnded) return
  if (response.headersSent) return void response.destroy()
  for (const name of response.getHeaderNames()) response.removeHeader(name)
  const body = JSON.stringify({ detail: describeThrown(error) })
  // The header tells this from a 502 that the code sends.
  response.writeHead(502, { 'fn-fdk-version': 'fnd', 'content-length': Buffer.byteLength(body) })
  response.end(body)
}
