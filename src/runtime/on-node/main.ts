/** The program that runs a function on the host's Node. It adapts the runtime's forms to Node. */

import type { EventEmitter } from 'node:events'
import type { Server } from 'node:http'
import Module from 'node:module'
import { basename } from 'node:path'
import { pathToFileURL } from 'node:url'
import { setFlagsFromString } from 'node:v8'
import { Calls } from '../calls.ts'
import type { Engine, Exports } from '../engine.ts'
import { bundledPreload } from '../fixes/names.ts'
import { awslambda } from '../platforms/lambda.ts'
import { startRuntime } from '../start.ts'
import { mainFileKey } from './compiler/protocol.ts'
import { removeHeadersOfDecodedBodies } from './decoding-fetch.ts'
import { interceptOwnPorts } from './own-ports.ts'
import { acceptDeferredRequests } from './requests.ts'
import { serveCalls } from './server.ts'
import { openTickets } from './tickets.ts'
import { addWorkerGlobals } from './worker-globals.ts'

const calls = new Calls()
let mainFile = ''

const node: Engine = {
  listen: path => serveCalls(path, calls),
  openTickets,
  prepare(interceptor, manifest) {
    Object.defineProperty(process, Symbol.for(mainFileKey), { get: () => mainFile })
    Object.assign(globalThis, { awslambda })
    collectSmallHeapAlone()
    acceptDeferredRequests()
    removeHeadersOfDecodedBodies()
    if (manifest.platform === 'cloudflare') addWorkerGlobals()
    interceptor.installNode()
    if (manifest.listens === true) interceptOwnPorts(interceptor)
  },
  adaptServer(server) {
    dropTls(server)
    keepCallIds(server)
    // If Node closed an idle connection just as fnd sends a call, that call would fail.
    server.keepAliveTimeout = 0
  },
  setMain(file) {
    mainFile = file
  },
  async importFile(file) {
    // This preload only makes Bun more like Node.
    if (basename(file) === bundledPreload) return {}
    // Node loads a module once, so the import gives the exports of this run.
    if (file === mainFile) Module.runMain(file)
    return import(pathToFileURL(file).href)
  },
  importPackage,
}

/** Up to this memory, the young generation is so small that helper threads only cost time. */
const smallMemoryMbMax = 256

function collectSmallHeapAlone(): void {
  if (Number(process.env.FN_MEMORY) <= smallMemoryMbMax)
    setFlagsFromString('--no-parallel-scavenge')
}

/** An HTTPS server begins to speak HTTP at the event `secureConnection`. */
function dropTls(server: Server): void {
  if (!('setSecureContext' in server)) return
  const [handshake] = server.listeners('connection')
  server.off('connection', handshake as () => void)
  server.on('connection', socket => server.emit('secureConnection', socket))
}

/**
 * Node emits the events of a request's body in the context of its connection, not of its call. Only
 * the call's id is restored for them, so the code's own `AsyncLocalStorage` keeps its store.
 */
function keepCallIds(server: Server): void {
  const emit = server.emit.bind(server) as (event: string, ...args: unknown[]) => boolean
  server.emit = (event: string, ...args: unknown[]) => {
    if (event === 'request' || event === 'upgrade') {
      const callId = calls.ids.getStore() ?? ''
      for (const emitter of args.slice(0, 2) as EventEmitter[]) {
        const own = emitter.emit
        emitter.emit = (...given) => calls.ids.run(callId, () => own.apply(emitter, given))
      }
    }
    return emit(event, ...args)
  }
}

/** `import` resolves from the file that it stands in, so this compiles one under that name. */
function importPackage(name: string, from: string): Promise<Exports> {
  const module = new Module(from) as Module & { _compile(code: string, file: string): void }
  module._compile(`module.exports = import(${JSON.stringify(name)})`, from)
  return module.exports
}

calls.output.interceptStreams()
startRuntime(node, calls)
