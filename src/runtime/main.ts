/**
 * The program that runs a JavaScript function: an HTTP server on the instance's socket, and the
 * bundle behind it. It starts before it knows its function (a spare), reads one line of JSON from
 * stdin, imports the bundle, and publishes its socket. It is not a security boundary: fnd does not
 * trust it, and the sandbox is complete before this program begins.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { chmodSync, closeSync, openSync, readSync, renameSync, symlinkSync } from 'node:fs'
import { createRequire } from 'node:module'
import { basename, dirname, join } from 'node:path'
import type { Manifest } from '../model/manifests/manifest.ts'
import { admits, announceChecks, openTickets, recalledResponse } from './admission.ts'
import { isWorker } from './app.ts'
import { encodeError } from './contract.ts'
import { formOf, type Handle, type HandlerResult } from './forms.ts'
import { ServerInterceptor } from './listen.ts'
import { CallOutput } from './output.ts'
import { installDeno } from './platforms/deno.ts'
import { becomeClusterWorker, installPlatform } from './platforms/globals.ts'
import { installRuntime } from './runtime.ts'
import { handleSigterm } from './stopping.ts'
import { describeThrown } from './thrown.ts'
import { FunctionSocket, serveHandshake } from './websocket.ts'

/** The line that turns a spare into an instance. */
export interface RuntimeJob {
  /** Replaces the environment. FN_LISTENER names the socket. */
  readonly env: Readonly<Record<string, string>>
  /** Where the bundle is. */
  readonly cwd: string
  readonly manifest: Omit<Manifest, 'version'>
  readonly version: string
  /** Whether the memory of `Tickets` was inherited. */
  readonly hasTickets?: boolean
}

const calls = new AsyncLocalStorage<string>()
const output = new CallOutput(calls)
const stamp = { version: 'fnd', runtime: `bun/${Bun.version}` }

let handle: Handle = () => refuse('This instance is not ready')
let isPlain = false

function refuse(detail: string): Response {
  return encodeError(400, 'Invalid method', detail, stamp)
}

function failure(error: unknown): Response {
  console.error('Error in function:', error)
  const message = 'Exception in function, consult logs for details'
  return encodeError(502, message, describeThrown(error), stamp)
}

function serveCall(request: Request, server: Bun.Server<FunctionSocket>) {
  const { headers } = request
  if (!admits(headers)) return recalledResponse()
  const callId = headers.get('fn-call-id') ?? ''
  const isHandshake = request.method === 'GET' && headers.has('upgrade')
  if (!isPlain) {
    const { url } = request
    const isCall = url.slice(url.indexOf('/', 8)) === '/call'
    if (!isCall || (request.method !== 'POST' && !isHandshake)) return refuse('Bad request')
  }
  if (!isHandshake) return calls.run(callId, runCall, request, callId)
  return serveHandshake(request, server, () => calls.run(callId, runCall, request, callId))
}

function runCall(request: Request, callId: string): HandlerResult {
  try {
    const result = handle(request)
    if (result instanceof Response) {
      output.end(callId)
      return result
    }
    return result.then(
      response => {
        output.end(callId)
        return response
      },
      error => {
        const response = failure(error)
        output.end(callId)
        return response
      },
    )
  } catch (error) {
    const response = failure(error)
    output.end(callId)
    return response
  }
}

/** One line from stdin, read without an event loop; undefined when fnd is gone. */
function readJob(): RuntimeJob | undefined {
  const chunks: Buffer[] = []
  for (;;) {
    const chunk = Buffer.allocUnsafe(64 * 1024)
    const count = readSync(0, chunk)
    if (count === 0) return undefined
    chunks.push(chunk.subarray(0, count))
    if (chunk[count - 1] === 10) return JSON.parse(Buffer.concat(chunks).toString())
  }
}

function listenerOf(env: Readonly<Record<string, string | undefined>>): string {
  return (env.FN_LISTENER ?? '').replace(/^unix:/, '')
}

/** The name of the socket selects the protocol that fnd uses (`listener.ts`). */
const socketNames = { function: 'fnd.sock', app: 'app.sock', plain: 'http.sock' } as const
const ownSocketName = socketNames.function

/** Binds the socket at once; it is published by a symlink once the function is loaded. */
function listen(listener: string) {
  const path = join(dirname(listener), ownSocketName)
  const options = {
    unix: path,
    // Honoured on unix sockets too, whatever the types say.
    idleTimeout: 0,
    maxRequestBodySize: Number.MAX_SAFE_INTEGER,
    fetch: serveCall,
    websocket: FunctionSocket.handler,
    error: failure,
  }
  const server = Bun.serve(options as unknown as Bun.Serve.Options<undefined>)
  chmodSync(path, 0o666)
  return server
}

function installHandlers(): void {
  process.on('unhandledRejection', error => {
    console.error('Unhandled rejection:', error)
  })
  process.on('uncaughtException', error => {
    console.error('Uncaught exception:', error)
    output.endAll()
    process.exit(1)
  })
  process.on('exit', () => output.endAll())
}

async function main(): Promise<void> {
  const server = listen(listenerOf(process.env))
  output.install()
  const job = readJob()
  if (job === undefined) process.exit(0)
  if (job.hasTickets === true) openTickets()
  closeSync(0)
  // The lowest free descriptor, 0, becomes /dev/null.
  openSync('/dev/null', 'r')
  for (const name of Object.keys(process.env)) delete process.env[name]
  Object.assign(process.env, job.env)
  stamp.version = `fnd/${job.version}`
  installHandlers()
  handleSigterm(() => void server.stop())
  await run(job, server)
}

async function run({ cwd, manifest, env }: RuntimeJob, own: Stoppable): Promise<void> {
  const listener = listenerOf(env)
  process.chdir(join(cwd, manifest.cwd ?? ''))
  const interceptor = new ServerInterceptor({
    listener,
    calls,
    onCallFinished: callId => output.end(callId),
  })
  installRuntime(interceptor, manifest)
  if (manifest.platform !== undefined) installPlatform[manifest.platform]()
  if (manifest.clustered === true) becomeClusterWorker()
  interceptor.installBun()
  // Loading `node:http` would add to the cold start of every function.
  if (manifest.listens === true) interceptor.installNode()
  const entry = join(cwd, manifest.entry)
  setArguments(entry, manifest.args)
  if (manifest.main === true) Object.assign(Bun, { main: entry })
  for (const path of manifest.preloads ?? [])
    await interceptor.ignoreServersOf(() => import(join(cwd, path)))
  // A server may take calls before its module has finished loading, which it may never do.
  const module = await Promise.race([
    manifest.deno === true ? importForDeno(entry) : import(entry),
    interceptor.begun.then(() => Bun.sleep(settleMs)),
  ])
  const load = (name: string) => loadPackage(name, entry)
  const deps = { env, stamp, load, manifest }
  const isServing =
    interceptor.hasBegun && (interceptor.hasDefaultPort || !isWorker(module?.default))
  const form = isServing ? undefined : await formOf(module ?? {}, deps)
  if (form !== undefined && 'handle' in form) {
    handle = form.handle
    isPlain = form.kind === 'plain'
    const dir = dirname(listener)
    const name = socketNames[form.kind]
    if (name !== ownSocketName) renameSync(join(dir, ownSocketName), join(dir, name))
    announceChecks()
    symlinkSync(name, join(dir, basename(listener)))
    return
  }
  await own.stop(true)
  if (form !== undefined) {
    // The app may listen by itself in a moment, for example once its database is connected.
    const waitMs = willListen(await Bun.file(entry).text()) ? listenMsMax : settleMs
    await Promise.race([interceptor.begun, idle(), Bun.sleep(waitMs)])
    if (!interceptor.hasBegun) await interceptor.serve(form)
  } else await waitUntilListening(interceptor, cwd, manifest)
  announceChecks()
  interceptor.publish()
}

function setArguments(file: string, args: readonly string[] = []): void {
  const expand = (arg: string) => arg.replace(/\$\{(\w+)\}/g, (_, name) => process.env[name] ?? '')
  process.argv = [process.execPath, file, ...args.map(expand)]
}

/** A package may have a build for `import` and one for `require`; only the used one is deployed. */
async function loadPackage(name: string, entry: string): Promise<Record<string, unknown>> {
  try {
    return createRequire(entry)(name)
  } catch {
    return await import(Bun.resolveSync(name, dirname(entry)))
  }
}

/** The module's own exports, or what it gives to `Deno.serve`. */
function importForDeno(entry: string) {
  const served = installDeno()
  return Promise.race([served, import(entry).then(own => ('default' in own ? own : served))])
}

interface Stoppable {
  stop(isForced: boolean): unknown
}

/** How long to wait for a server after its module has loaded, or for a module after its server. */
const settleMs = 100
const listenMsMax = 2000

/** False where listening is behind one of the usual conditions, which may never hold. */
function willListen(code: string): boolean {
  const guard = /\b(?:require|meta)\.main\b|\bmodule\.parent\b|\bif ?\(.*\benv\b[^}]*\.listen\(/
  return /^(?![ \t]*[/*]).*\.listen\(/m.test(code) && !guard.test(code)
}

/** Settles when the event loop is empty, and the process would exit. */
function idle(): Promise<void> {
  return new Promise(resolve => process.once('beforeExit', () => resolve()))
}

/**
 * Waits until the program listens, by itself or through a launcher that loads it. A program that
 * uses Fn's FDK publishes its socket itself, so this never resolves for it.
 */
async function waitUntilListening(
  interceptor: ServerInterceptor,
  cwd: string,
  { start }: RuntimeJob['manifest'],
): Promise<void> {
  process.on('unhandledRejection', () => {
    if (!interceptor.hasBegun) process.exit(1)
  })
  // A module that keeps a connection open never becomes idle.
  const waits = start === undefined ? [idle()] : [idle(), Bun.sleep(settleMs)]
  const isIdle = Promise.race(waits).then(() => true)
  if (!(await Promise.race([interceptor.begun, isIdle]))) return
  if (start === undefined) return exitWithoutHandler()
  const file = join(cwd, start.entry)
  setArguments(file, start.args)
  Object.assign(Bun, { main: file })
  await import(file)
  void idle().then(() => (interceptor.hasBegun ? undefined : exitWithoutHandler()))
  await interceptor.begun
}

/** Waits a tick first, so that an unhandled rejection, which explains more, is reported instead. */
async function exitWithoutHandler(): Promise<void> {
  await Bun.sleep(1)
  console.error('The module exports nothing to call, and does not listen.')
  console.error('If it has several handlers, name one with --config FUNCTION_TARGET=<export>.')
  output.endAll()
  process.exit(1)
}

main().catch(error => {
  console.error(error)
  output.endAll()
  process.exit(1)
})
