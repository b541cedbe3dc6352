/**
 * The program that runs a JavaScript function: an HTTP server on the instance's socket, and the
 * bundle behind it. It starts before it knows its function (a spare), reads one line of JSON from
 * stdin, imports the bundle, and shows its socket. It trusts nothing it imports, and fnd trusts
 * nothing it says: whatever isolates the function was done before this program began.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import { chmodSync, closeSync, openSync, readSync, renameSync, symlinkSync } from 'node:fs'
import { createRequire } from 'node:module'
import { basename, dirname, join } from 'node:path'
import type { Manifest } from '../../store/manifest.ts'
import { admits, announceChecks, openTickets, recalled } from './admission.ts'
import { answerError } from './answer.ts'
import { isWorker } from './app.ts'
import { installDeno } from './deno.ts'
import { type Answer, formOf, type Handle } from './forms.ts'
import { Listening } from './listen.ts'
import { CallOutput } from './output.ts'
import { becomeClusterWorker, installPlatform } from './platform.ts'
import { installRuntime } from './runtime.ts'
import { FunctionSocket, serveHandshake } from './websocket.ts'

/** The line that turns a spare into an instance. */
export interface WorkerJob {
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
  return answerError(400, 'Invalid method', detail, stamp)
}

function failure(error: unknown): Response {
  console.error('Error in function:', error)
  const message = 'Exception in function, consult logs for details'
  return answerError(502, message, String(error), stamp)
}

function serveCall(request: Request, server: Bun.Server<FunctionSocket>) {
  const { headers } = request
  if (!admits(headers)) return recalled()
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

function runCall(request: Request, callId: string): Answer {
  try {
    const answer = handle(request)
    if (answer instanceof Response) {
      output.end(callId)
      return answer
    }
    return answer.then(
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
function readJob(): WorkerJob | undefined {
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

/** The name of the socket tells fnd how to call (`rendezvous.ts`). */
const socketNames = { function: 'fnd.sock', app: 'app.sock', plain: 'http.sock' } as const
const ownSocketName = socketNames.function

/** Bound at once, shown (by the symlink) when the function is there. */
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
  // Pid 1 of a namespace ignores a signal it has no handler for.
  process.on('SIGTERM', () => {
    if (process.listenerCount('SIGTERM') === 1) process.exit(0)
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
  await run(job, server)
}

async function run({ cwd, manifest, env }: WorkerJob, own: Stoppable): Promise<void> {
  const listener = listenerOf(env)
  process.chdir(join(cwd, manifest.cwd ?? ''))
  const listening = new Listening({ listener, calls, ended: callId => output.end(callId) })
  installRuntime(listening)
  if (manifest.platform !== undefined) installPlatform[manifest.platform]()
  if (manifest.clustered === true) becomeClusterWorker()
  listening.installBun()
  // Loading `node:http` would add to the cold start of every function.
  if (manifest.listens === true) listening.installNode()
  const entry = join(cwd, manifest.entry)
  setArguments(entry, manifest.args)
  if (manifest.main === true) Object.assign(Bun, { main: entry })
  for (const path of manifest.preloads ?? []) await listening.aside(() => import(join(cwd, path)))
  // A server may take calls before its module is through, which it may never be.
  const module = await Promise.race([
    manifest.deno === true ? importForDeno(entry) : import(entry),
    listening.begun.then(() => Bun.sleep(settleMs)),
  ])
  const load = (name: string) => loadPackage(name, entry)
  const parts = { env, stamp, load, manifest }
  const isServing = listening.hasBegun && (listening.hasDefaultPort || !isWorker(module?.default))
  const form = isServing ? undefined : await formOf(module ?? {}, parts)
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
    // The app may listen by itself in a moment, when its database is there.
    const waitMs = willListen(await Bun.file(entry).text()) ? listenMsMax : settleMs
    await Promise.race([listening.begun, idle(), Bun.sleep(waitMs)])
    if (!listening.hasBegun) await listening.serve(form)
  } else await untilListening(listening, cwd, manifest)
  announceChecks()
  listening.show()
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

/** How long after a module is loaded a server is waited for, or a module after its server. */
const settleMs = 100
const listenMsMax = 2000

/** False where listening is behind one of the usual conditions, which may never hold. */
function willListen(code: string): boolean {
  const guard = /\b(?:require|meta)\.main\b|\bmodule\.parent\b|\bif ?\(.*\benv\b[^}]*\.listen\(/
  return /^(?![ \t]*[/*]).*\.listen\(/m.test(code) && !guard.test(code)
}

/** Settles when the process has nothing left to do, and would end. */
function idle(): Promise<void> {
  return new Promise(resolve => process.once('beforeExit', () => resolve()))
}

/**
 * The program listens by itself, or leaves that to another which loads it. One that uses Fn's own
 * FDK shows its socket itself, so that this waits for ever.
 */
async function untilListening(
  listening: Listening,
  cwd: string,
  { start }: WorkerJob['manifest'],
): Promise<void> {
  process.on('unhandledRejection', () => {
    if (!listening.hasBegun) process.exit(1)
  })
  // A module that keeps a connection open never falls idle.
  const waits = start === undefined ? [idle()] : [idle(), Bun.sleep(settleMs)]
  const isIdle = Promise.race(waits).then(() => true)
  if (!(await Promise.race([listening.begun, isIdle]))) return
  if (start === undefined) return giveUpSoon()
  const file = join(cwd, start.entry)
  setArguments(file, start.args)
  Object.assign(Bun, { main: file })
  await import(file)
  void idle().then(giveUpSoon)
  await listening.begun
}

/** A rejection that nobody handles is told only now, and says more than this. */
async function giveUpSoon(): Promise<void> {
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
