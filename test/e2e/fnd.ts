/**
 * End-to-end helpers: run the compiled fnd, deploy through its API, inspect its processes, and send
 * raw HTTP.
 */

import { beforeAll } from 'bun:test'
import { createHash } from 'node:crypto'
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmdirSync,
  rmSync,
} from 'node:fs'
import { connect, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { BundleContent, FunctionContent } from '../../src/bundler/bundle.ts'
import { packBundle } from '../../src/bundler/pack.ts'
import { allPids, killAll, pidsWithEnv } from '../../src/exec/process/proc.ts'
import { CrashFiles } from '../../src/exec/service/crash-files.ts'
import { checkedFetch, type Release } from '../api/responses.ts'
import { Launcher } from '../launcher.ts'
import { isAlive } from '../processes.ts'
import { shared } from '../shared.ts'
import { isBelowFloor } from '../system/upgrade/releases.ts'
import { until } from '../until.ts'

/** `FND_BINARY` selects a build other than that of `npm test`. */
export const binary = process.env.FND_BINARY ?? join(import.meta.dir, '../../dist/fnd')

const fixtures = join(import.meta.dir, 'fixtures')

/** Wraps a script as a standalone program, using fnd's embedded JavaScript runtime. */
export function programOf(script: string): Code {
  // The sandbox mounts the executable at a different path.
  const shell = `#!/bin/sh
runtime=/.fnd/fnd
[ -e $runtime ] || runtime='${binary}'
BUN_BE_BUN=1 exec "$runtime" ./server.js
`
  return { program: shell, files: { 'server.js': script } }
}

export interface Deployed {
  readonly id: string
  readonly appId: string
  readonly appName: string
  /** The URL of the function's trigger. */
  readonly url: string
  readonly invokeUrl: string
}

export interface FnFields {
  readonly app?: string
  readonly memory?: number
  readonly timeout?: number
  readonly idle_timeout?: number
  readonly config?: Readonly<Record<string, string>>
  /** fnd's settings without their prefix: `concurrency`, `min-instances`, `max-instances`. */
  readonly settings?: Readonly<Record<string, unknown>>
}

export interface FnStatus {
  readonly id: string
  readonly waiting: number
  readonly starting: number
  readonly idle: number
  readonly busy: number
  readonly instances: readonly { readonly id: string; readonly pid: number }[]
}

/** A function as JavaScript text, a file of `fixtures/`, or a program. */
export type Code =
  | { readonly source: string }
  | { readonly fixture: string; readonly form?: 'fdk' }
  | { readonly program: string; readonly files?: Readonly<Record<string, string>> }

export function content(code: Code): FunctionContent {
  if ('program' in code) {
    const files = Object.entries({ ...code.files, run: code.program })
    return {
      manifest: { version: 1, kind: 'program', entry: 'run' },
      files: files.map(([path, text]) => ({
        path,
        content: new TextEncoder().encode(text),
        isExecutable: path === 'run',
      })),
      inputs: [],
    }
  }
  const text = 'source' in code ? code.source : readFileSync(join(fixtures, code.fixture), 'utf8')
  const form = 'form' in code && code.form !== undefined ? { form: code.form } : {}
  return {
    manifest: { version: 1, kind: 'module', entry: 'index.js', ...form },
    files: [{ path: 'index.js', content: new TextEncoder().encode(text), isExecutable: false }],
    inputs: [],
  }
}

export class Fnd extends Launcher implements AsyncDisposable {
  url = ''
  /** Otherwise a bug that the node has contained fails the test, as a crash would. */
  expectsFaults = false
  /** The command line for this server. One below the floor needs that of its own release. */
  client = binary
  #release: Release = 'current'

  constructor(env: Readonly<Record<string, string>> = {}) {
    const dir = mkdtempSync(join(tmpdir(), 'fnd-e2e-'))
    super(dir, env, join(dir, 'fnd'))
  }

  static async start(env: Readonly<Record<string, string>> = {}): Promise<Fnd> {
    const fnd = new Fnd(env)
    await fnd.start()
    return fnd
  }

  get port(): number {
    return Number(new URL(this.url).port)
  }

  /**
   * Resolves when fnd listens, and rejects with its output if it exits first. `program` is the
   * binary, or a wrapper that executes it.
   */
  async start(program = binary, flags: readonly string[] = []): Promise<void> {
    this.#release = program === binary ? 'current' : 'any'
    this.client = [program, ...flags].find(isBelowFloor) ?? binary
    this.launch([program, ...flags])
    this.url = await this.untilStarted(() => /"url":"(http[^"]+)"/.exec(this.logText())?.[1])
  }

  request(method: string, path: string, body?: unknown): Promise<Response> {
    const init = {
      method,
      headers: { authorization: `Bearer ${this.token}`, 'content-type': 'application/json' },
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
    }
    // A release below the floor has other definitions of its routes.
    if (this.client !== binary) return fetch(this.url + path, init)
    return checkedFetch(this.url + path, init, this.#release)
  }

  // biome-ignore lint/suspicious/noExplicitAny: objects of many shapes, read by each test
  async api(method: string, path: string, body?: unknown): Promise<any> {
    const response = await this.request(method, path, body)
    const text = await response.text()
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`)
    return text === '' ? undefined : JSON.parse(text)
  }

  /** Uploads a bundle and returns its image name. */
  async upload(code: Code | BundleContent): Promise<string> {
    await using packed = await packBundle('manifest' in code ? code : content(code))
    const response = await fetch(`${this.url}/fnd/v1/bundles/${packed.id}`, {
      method: 'PUT',
      headers: { authorization: `Bearer ${this.token}`, 'content-type': 'application/x-tar' },
      body: Buffer.concat(await Array.fromAsync(packed.chunks())),
    })
    if (!response.ok) throw new Error(`upload: ${response.status} ${await response.text()}`)
    return `bundle:${packed.id}`
  }

  async appId(name: string): Promise<string> {
    const { items } = await this.api('GET', `/v2/apps?name=${name}`)
    return items[0]?.id ?? (await this.api('POST', '/v2/apps', { name })).id
  }

  async deploy(name: string, code: Code, fields: FnFields = {}): Promise<Deployed> {
    return this.create(name, await this.upload(code), fields)
  }

  async create(name: string, image: string, fields: FnFields = {}): Promise<Deployed> {
    const { app: appName = 'e2e', settings = {}, ...rest } = fields
    const appId = await this.appId(appName)
    const annotations = annotationsFrom(settings)
    const body = { app_id: appId, name, image, annotations, ...rest }
    const fn = await this.api('POST', '/v2/fns', body)
    const trigger = { app_id: appId, fn_id: fn.id, name, type: 'http', source: `/${name}` }
    await this.api('POST', '/v2/triggers', trigger)
    return {
      id: fn.id,
      appId,
      appName,
      url: `${this.url}/t/${appName}/${name}`,
      invokeUrl: `${this.url}/invoke/${fn.id}`,
    }
  }

  describe(fnId: string): Promise<FnStatus> {
    return this.api('GET', `/fnd/v1/fns/${fnId}`)
  }

  async #scrape(): Promise<string> {
    return (await fetch(`${this.url}/metrics`)).text()
  }

  /** Like `metric`, but collected after this call began: /metrics is cached for a moment. */
  async currentMetric(name: string): Promise<number> {
    const cached = await this.#scrape()
    await until(async () => (await this.#scrape()) !== cached, 'the metrics are collected again')
    return this.metric(name)
  }

  /** Returns a metric from /metrics, summed over its labels. */
  async metric(name: string): Promise<number> {
    const text = await this.#scrape()
    let sum = 0
    for (const line of text.split('\n')) {
      if (line.startsWith(`${name} `) || line.startsWith(`${name}{`)) {
        sum += Number(line.slice(line.lastIndexOf(' ') + 1))
      }
    }
    return sum
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop('SIGKILL')
    // At the level `process`, the children of a stopping service outlive fnd until its next start.
    const leavesProcesses = this.logText().includes('"isolation":"process"')
    // Functions exit with fnd, and hold mounts below the directory until then.
    await until(() => {
      if (leavesProcesses) killAll(pidsWithEnv(`HOME=${this.dataDir}/`, allPids()))
      return processesOf(this.dataDir).length === 0
    }, `the processes of ${this.dataDir} have ended`)
    await removeCgroupsOf(this.dataDir)
    // The kill leaves a mount for each process that had a database outside its volumes.
    await new CrashFiles({ dataDir: this.dataDir, onError: () => undefined }).recover(
      async () => {},
    )
    const faults = this.expectsFaults ? [] : this.#loggedFaults()
    rmSync(this.dir, { recursive: true, force: true })
    if (faults.length > 0) throw new Error(`fnd met a bug:\n${faults.join('\n')}`)
  }

  #loggedFaults(): string[] {
    const logs = existsSync(this.dir) ? readdirSync(this.dir) : []
    return logs
      .filter(name => /^fnd-\d+\.log$/.test(name))
      .flatMap(name => readFileSync(join(this.dir, name), 'utf8').split('\n'))
      .filter(line => line.includes('because of a bug in fnd'))
  }
}

/** A node that runs from before the first test of the file until after its last. */
export function sharedFnd(env: Readonly<Record<string, string>> = {}): Fnd {
  const fnd = shared(new Fnd(env))
  beforeAll(() => fnd.start())
  return fnd
}

/** Returns the cgroups that fnd created for this data directory, in every hierarchy. */
export function cgroupsOf(dataDir: string): string[] {
  const name = `fnd-${createHash('sha256').update(dataDir).digest('hex').slice(0, 12)}`
  const found: string[] = []
  const visit = (dir: string, depth: number): void => {
    for (const entry of foldersOf(dir)) {
      if (entry.startsWith(name)) found.push(join(dir, entry))
      else if (depth > 0 && !/^fnd-[0-9a-f]{12}/.test(entry)) visit(join(dir, entry), depth - 1)
    }
  }
  visit('/sys/fs/cgroup', 4)
  return found
}

/** Other cgroups are created and removed concurrently, and other users' may be unreadable. */
function foldersOf(dir: string): string[] {
  try {
    const entries = readdirSync(dir, { withFileTypes: true })
    return entries.filter(entry => entry.isDirectory()).map(entry => entry.name)
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'EACCES') return []
    throw cause
  }
}

/** fnd removes stale cgroups at its next start, so this is for one that never starts again. */
export async function removeCgroupsOf(dataDir: string): Promise<void> {
  await until(() => cgroupsOf(dataDir).every(removeCgroup), `the cgroups of ${dataDir} are empty`)
}

/** Returns false while a process that was just killed has not left its group. */
function removeCgroup(path: string): boolean {
  for (const child of foldersOf(path)) removeCgroup(join(path, child))
  try {
    rmdirSync(path)
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException
    if (code === 'EBUSY') return false
    if (code !== 'ENOENT') throw cause
  }
  return true
}

export function annotationsFrom(settings: Readonly<Record<string, unknown>>) {
  return Object.fromEntries(
    Object.entries(settings).map(([key, value]) => [`fnd.io/${key}`, value]),
  )
}

/** Returns every live descendant of `pid`, as seen from outside all namespaces. */
export function descendants(pid: number): number[] {
  const children = new Map<number, number[]>()
  for (const name of readdirSync('/proc')) {
    if (!/^\d+$/.test(name) || !isAlive(Number(name))) continue
    try {
      const stat = readFileSync(`/proc/${name}/stat`, 'utf8')
      const parent = Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1])
      children.set(parent, [...(children.get(parent) ?? []), Number(name)])
    } catch {
      // The process exited while the list was read.
    }
  }
  const found: number[] = []
  const visit = (parent: number): void => {
    for (const child of children.get(parent) ?? []) {
      found.push(child)
      visit(child)
    }
  }
  visit(pid)
  return found
}

/** Returns the live processes whose mounts or environment mention this data directory. */
export function processesOf(dataDir: string): number[] {
  const found: number[] = []
  for (const name of readdirSync('/proc')) {
    if (!/^\d+$/.test(name) || Number(name) === process.pid || !isAlive(Number(name))) continue
    try {
      // A file system on the directory itself is copied to the mount namespaces of other tests too.
      const mounts = readFileSync(`/proc/${name}/mountinfo`, 'utf8').replaceAll(` ${dataDir} `, ' ')
      const environment = readFileSync(`/proc/${name}/environ`, 'utf8')
      if (mounts.includes(dataDir) || environment.includes(dataDir)) found.push(Number(name))
    } catch {
      // The process exited while the list was read.
    }
  }
  return found
}

export function openFiles(pid: number): string[] {
  const names: string[] = []
  for (const fd of readdirSync(`/proc/${pid}/fd`)) {
    try {
      names.push(readlinkSync(`/proc/${pid}/fd/${fd}`))
    } catch {
      // The descriptor was closed while the list was read.
    }
  }
  return names
}

export function openSockets(pid: number): number {
  return openFiles(pid).filter(name => name.startsWith('socket:')).length
}

export function rssBytes(pid: number): number {
  const text = readFileSync(`/proc/${pid}/status`, 'utf8')
  return Number(/VmRSS:\s+(\d+)/.exec(text)?.[1]) * 1024
}

export interface RawResponse {
  readonly status: number
  /** Lower-case names, in order. */
  readonly headers: readonly (readonly [string, string])[]
  readonly body: string
  /** The raw response, as Latin-1. */
  readonly text: string
}

/** A connection that sends bytes unmodified. Strings are Latin-1. */
export class RawConnection implements Disposable {
  readonly socket: Socket
  #bytes = Buffer.alloc(0)
  #isEnded = false
  #wake: (() => void) | undefined
  readonly closed: Promise<void>

  constructor(port: number) {
    this.socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true })
    this.socket.on('data', (chunk: Buffer) => {
      this.#bytes = Buffer.concat([this.#bytes, chunk])
      this.#wake?.()
    })
    const end = (): void => {
      this.#isEnded = true
      this.#wake?.()
    }
    this.socket.on('end', end)
    this.socket.on('error', end)
    this.closed = new Promise(resolve => {
      this.socket.on('close', () => {
        end()
        resolve()
      })
    })
  }

  get text(): string {
    return this.#bytes.toString('latin1')
  }

  get isEnded(): boolean {
    return this.#isEnded
  }

  send(text: string | Uint8Array): this {
    this.socket.write(typeof text === 'string' ? Buffer.from(text, 'latin1') : text)
    return this
  }

  /** Reads until `pattern` matches or the connection closes. Throws after `timeoutMs`. */
  async read(pattern: RegExp | undefined, timeoutMs = 10_000): Promise<string> {
    const timer = setTimeout(() => this.#wake?.(), timeoutMs)
    const endMs = performance.now() + timeoutMs
    while (!this.#isEnded && !(pattern?.test(this.text) ?? false)) {
      if (performance.now() >= endMs)
        throw new Error(`read timed out after receiving: ${this.text.slice(0, 500)}`)
      await new Promise<void>(resolve => {
        this.#wake = resolve
      })
    }
    clearTimeout(timer)
    return this.text
  }

  [Symbol.dispose](): void {
    this.socket.destroy()
  }
}

/** Sends a request, which must have `Connection: close`, and reads the whole response. */
export async function raw(port: number, request: string): Promise<RawResponse> {
  using connection = new RawConnection(port)
  return parseRawResponse(await connection.send(request).read(undefined))
}

export function parseRawResponse(text: string): RawResponse {
  const end = text.indexOf('\r\n\r\n')
  const [first = '', ...lines] = text.slice(0, end).split('\r\n')
  const headers = lines.map(line => {
    const colon = line.indexOf(':')
    return [line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim()] as const
  })
  return { status: Number(first.split(' ')[1]), headers, body: text.slice(end + 4), text }
}

export function header(rawResponse: RawResponse, name: string): string | undefined {
  return rawResponse.headers.find(([own]) => own === name)?.[1]
}
