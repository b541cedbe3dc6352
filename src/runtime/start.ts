/**
 * Starts a JavaScript function: an HTTP server on the instance's socket, and the bundle behind it.
 * The runtime may begin before it knows its function (a spare). It reads one line of JSON from
 * stdin, imports the bundle, and publishes its socket. It is not a security boundary: fnd does not
 * trust it, and the sandbox is complete before this program begins.
 */

import {
  chmodSync,
  closeSync,
  openSync,
  readFileSync,
  readSync,
  renameSync,
  symlinkSync,
} from 'node:fs'
import { createRequire } from 'node:module'
import { basename, dirname, join } from 'node:path'
import type { Manifest } from '../model/manifests/manifest.ts'
import { announceChecks, useTickets } from './admission.ts'
import type { Calls } from './calls.ts'
import type { CallServer, Engine, Exports } from './engine.ts'
import { isWorker } from './forms/app.ts'
import { formOf } from './forms/forms.ts'
import { ServerInterceptor } from './listen.ts'
import { becomeClusterWorker, installPlatform } from './platforms/globals.ts'
import { installNetlify } from './platforms/netlify.ts'
import { pendingWork } from './stops/pending-work.ts'
import { eventLoopWait, handleSigterm } from './stops/stopping.ts'
import { ticketsFd } from './tickets.ts'
import { failStart, handleUncaughtErrors } from './uncaught.ts'

/** The line that turns a spare into an instance. */
export interface RuntimeJob {
  /** Replaces the environment. FN_LISTENER names the socket. */
  readonly env: Readonly<Record<string, string>>
  /** Where the bundle is. */
  readonly cwd: string
  readonly manifest: Omit<Manifest, 'version'>
  /** The timeout of a call. */
  readonly timeoutMs?: number
  /** Whether the memory of `Tickets` was inherited. */
  readonly hasTickets?: boolean
}

interface Runtime {
  readonly engine: Engine
  readonly calls: Calls
}

/** Set for a program that exports no handler. Until it listens, a rejection fails its start. */
let awaitedServer: ServerInterceptor | undefined

/** Exits the process if the function does not start. */
export function startRuntime(engine: Engine, calls: Calls): void {
  // The socket is published by a symlink once the function is loaded.
  const socket = join(dirname(listenerOf(process.env)), ownSocketName)
  const server = engine.listen(socket)
  chmodSync(socket, 0o666)
  start({ engine, calls }, server).catch(error => failStart(error, server))
}

async function start({ engine, calls }: Runtime, server: CallServer): Promise<void> {
  const job = readJob()
  if (job === undefined) process.exit(0)
  if (job.hasTickets === true) useTickets(engine.openTickets(ticketsFd))
  closeSync(0)
  // The lowest free descriptor, 0, becomes /dev/null.
  openSync('/dev/null', 'r')
  for (const name of Object.keys(process.env)) delete process.env[name]
  Object.assign(process.env, job.env)
  process.on('exit', () => calls.output.endAll())
  handleUncaughtErrors(() => awaitedServer?.hasBegun === false)
  pendingWork.ignoreServer(server)
  handleSigterm(
    () => pendingWork.exit(calls.ids, job.timeoutMs ?? 0),
    () => {
      calls.output.endAll()
      void server.stop()
    },
  )
  await run({ engine, calls }, job, server)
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
const socketNames = {
  function: '.fnd-fn.sock',
  app: '.fnd-app.sock',
  events: '.fnd-events.sock',
  plain: 'http.sock',
} as const
const ownSocketName = socketNames.function

async function run(runtime: Runtime, job: RuntimeJob, own: CallServer): Promise<void> {
  const { engine, calls } = runtime
  const { cwd, manifest, env } = job
  const listener = listenerOf(env)
  process.chdir(join(cwd, manifest.cwd ?? ''))
  const interceptor = new ServerInterceptor({
    listener,
    calls: calls.ids,
    onCallFinished: callId => calls.output.end(callId),
    adaptServer: engine.adaptServer,
  })
  engine.prepare(interceptor, manifest)
  if (manifest.platform !== undefined) installPlatform[manifest.platform]()
  if (manifest.netlify === true) installNetlify()
  if (manifest.clustered === true) becomeClusterWorker()
  const entry = join(cwd, manifest.entry)
  setArguments(entry, manifest.args)
  if (manifest.main === true) engine.setMain(entry)
  for (const path of manifest.preloads ?? [])
    await interceptor.ignoreServersOf(() => engine.importFile(join(cwd, path)))
  // A server may take calls before its module has finished loading, which it may never do.
  const module = await Promise.race([
    engine.importFile(entry, { isForDeno: manifest.deno === true }),
    interceptor.begun.then(() => sleep(settleMs)),
  ])
  const load = (name: string) => loadPackage(engine, name, entry)
  const deps = { env, load, manifest }
  const isServing =
    interceptor.hasBegun &&
    (interceptor.hasDefaultPort || !isWorker(module?.default as Exports | undefined))
  const form = isServing ? undefined : await formOf(module ?? {}, deps)
  if (form !== undefined && 'handle' in form) {
    calls.setHandler(form)
    eventLoopWait.server = own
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
    const waitMs = willListen(readFileSync(entry, 'utf8')) ? listenMsMax : settleMs
    await Promise.race([interceptor.begun, idle(), sleep(waitMs)])
    if (!interceptor.hasBegun) await interceptor.serve(form)
  } else await waitUntilListening(engine, interceptor, job)
  announceChecks()
  interceptor.publish()
}

function setArguments(file: string, args: readonly string[] = []): void {
  const expand = (arg: string) => arg.replace(/\$\{(\w+)\}/g, (_, name) => process.env[name] ?? '')
  process.argv = [process.execPath, file, ...args.map(expand)]
}

/** A package may have a build for `import` and one for `require`; only the used one is deployed. */
async function loadPackage(engine: Engine, name: string, entry: string): Promise<Exports> {
  try {
    return createRequire(entry)(name)
  } catch {
    return await engine.importPackage(name, entry)
  }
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

/** The function's code may replace the global, as fake timers do. */
const { setTimeout } = globalThis

function sleep(ms: number): Promise<undefined> {
  return new Promise(resolve => setTimeout(resolve, ms, undefined))
}

/**
 * Waits until the program listens, by itself or through a launcher that loads it. A program that
 * uses Fn's FDK publishes its socket itself, so this never resolves for it.
 */
async function waitUntilListening(
  engine: Engine,
  interceptor: ServerInterceptor,
  { cwd, manifest: { start } }: RuntimeJob,
): Promise<void> {
  awaitedServer = interceptor
  // A module that keeps a connection open never becomes idle.
  const waits = start === undefined ? [idle()] : [idle(), sleep(settleMs)]
  const isIdle = Promise.race(waits).then(() => true)
  if (!(await Promise.race([interceptor.begun, isIdle]))) return
  if (start === undefined) return exitWithoutHandler()
  const file = join(cwd, start.entry)
  setArguments(file, start.args)
  engine.setMain(file)
  await engine.importFile(file)
  void idle().then(() => (interceptor.hasBegun ? undefined : exitWithoutHandler()))
  await interceptor.begun
}

/** Waits a tick first, so that an unhandled rejection, which explains more, is reported instead. */
async function exitWithoutHandler(): Promise<void> {
  await sleep(1)
  console.error('The module exports nothing to call, and does not listen.')
  console.error('If it has several handlers, name one with --config FUNCTION_TARGET=<export>.')
  process.exit(1)
}
