/** The program that runs a function on the embedded runtime, which is Bun. */

import { closeSync } from 'node:fs'
import type { Server } from 'node:http'
import { dirname } from 'node:path'
import { metadataHeader } from '../http/runtime-protocol.ts'
import { hasShortBody } from './call.ts'
import { Calls } from './calls.ts'
import type { Engine, Exports } from './engine.ts'
import { installFileImports } from './file-imports.ts'
import { FunctionSocket, serveHandshake } from './forms/websocket.ts'
import { installDeno } from './platforms/deno.ts'
import { installWorkersModule } from './platforms/globals.ts'
import { installRuntime } from './runtime.ts'
import { startRuntime } from './start.ts'
import { Tickets } from './tickets.ts'

const calls = new Calls()

/** The function's code may replace the global, as fake timers do. */
const { setImmediate } = globalThis

function serveCall(request: Request, server: Bun.Server<FunctionSocket>) {
  // Bun passes a request on before it has read the body that came with the head. A request with
  // metadata is copied, and one turn later the copy takes that body as bytes, and not as a stream.
  const { headers } = request
  if (!headers.has(metadataHeader) || !hasShortBody(headers)) return admitAndRun(request, server)
  return new Promise(setImmediate).then(() => admitAndRun(request, server))
}

function admitAndRun(request: Request, server: Bun.Server<FunctionSocket>) {
  const refusal = calls.refusalOf(request)
  if (refusal !== undefined) return refusal
  const isHandshake = request.method === 'GET' && request.headers.has('upgrade')
  if (!isHandshake) return calls.run(request)
  return serveHandshake(request, server, () => calls.run(request))
}

const bun: Engine = {
  listen(path) {
    const options = {
      unix: path,
      // Honoured on unix sockets too, whatever the types say.
      idleTimeout: 0,
      maxRequestBodySize: Number.MAX_SAFE_INTEGER,
      fetch: serveCall,
      websocket: FunctionSocket.handler,
      error: calls.failure,
    }
    return Bun.serve(options as unknown as Bun.Serve.Options<undefined>)
  },
  openTickets(fd) {
    const tickets = new Tickets(fd)
    closeSync(fd)
    return tickets
  },
  prepare(interceptor, manifest) {
    installRuntime(interceptor, manifest)
    if (manifest.platform === 'cloudflare') installWorkersModule()
    installFileImports(manifest)
    interceptor.installBun()
    // Loading `node:http` would add to the cold start of every function.
    if (manifest.listens === true) interceptor.installNode()
  },
  adaptServer: dropTls,
  setMain: main => void Object.assign(Bun, { main }),
  importFile: (file, options) => (options?.isForDeno ? importForDeno(file) : import(file)),
  importPackage: (name, from) => import(Bun.resolveSync(name, dirname(from))),
}

/** Bun keeps a server's certificate under a symbol. */
function dropTls(server: Server): void {
  const key = Object.getOwnPropertySymbols(server).find(one => one.description === 'tls')
  if (key !== undefined) Reflect.set(server, key, null)
}

/** The module's own exports, or what it gives to `Deno.serve`. */
function importForDeno(entry: string): Promise<Exports> {
  const served = installDeno()
  return Promise.race([served, import(entry).then(own => ('default' in own ? own : served))])
}

calls.output.interceptBunConsole()
calls.output.interceptStreams()
// A spare has time to load what the first output of a call would otherwise wait for.
if (process.env.FND_SPARE !== undefined) require('node:util')
startRuntime(bun, calls)
