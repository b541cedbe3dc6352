/** Starts the compiled fnd for a benchmark, deploys to it, and inspects its processes. */

import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { freePort, Launcher, type Variables } from '../test/launcher.ts'

export const binary = process.env.FND_BENCH_BIN ?? resolve(import.meta.dir, '../dist/fnd')

export interface Deployed {
  readonly app: string
  readonly fn: string
  readonly app_id: string
  readonly fn_id: string
  readonly url: string
  readonly invoke_url: string
}

export interface Described {
  readonly instances: readonly { readonly id: string; readonly pid: number }[]
}

export const helloSource = `export default {
  fetch() {
    return new Response('hello world', { headers: { 'content-type': 'text/plain' } })
  },
}
`

/** Clients that create functions at the same time. */
const writersMax = 16

/** A server on a fixed port of loopback, which logs to this terminal. */
export class BenchServer extends Launcher {
  readonly port: number
  readonly url: string
  readonly program: string

  constructor(port: number, env: Variables, program = binary) {
    const url = `http://127.0.0.1:${port}`
    const own = { FND_URL: url, FND_LISTEN: `127.0.0.1:${port}`, FND_LOG_LEVEL: 'warn' }
    super(mkdtempSync(join(tmpdir(), 'fnd-bench-')), { ...own, ...env })
    this.port = port
    this.url = url
    this.program = program
  }

  /** Starts the process without waiting for it. `join` is the peer port of a member. */
  spawn(join?: number): void {
    this.launch([this.program, ...(join === undefined ? [] : ['--join', `127.0.0.1:${join}`])])
  }

  /**
   * Like `spawn`, but in a session of its own, as under systemd. Linux may share the cores by
   * session, and fnd would then compete with the load generator for one share.
   */
  spawnAsDaemon(): void {
    // Ctrl-C does not reach another session, so the server stops when this process exits.
    this.launch(['setpriv', '--pdeathsig', 'TERM', 'setsid', this.program])
  }

  /** Polls /healthz every millisecond, because benchmarks measure the time until it responds. */
  async waitUntilHealthy(): Promise<void> {
    while (!(await fetch(`${this.url}/healthz`).catch(() => undefined))?.ok) {
      if (this.process.exitCode !== null) throw new Error('fnd exited during startup')
      await Bun.sleep(1)
    }
  }
}

export class BenchFnd extends BenchServer implements AsyncDisposable {
  static async start(env: Variables = {}, program = binary): Promise<BenchFnd> {
    const fnd = new BenchFnd(await freePort(), env, program)
    fnd.spawn()
    await fnd.waitUntilHealthy()
    return fnd
  }

  static async startAsDaemon(env: Variables = {}, program = binary): Promise<BenchFnd> {
    const fnd = new BenchFnd(await freePort(), env, program)
    fnd.spawnAsDaemon()
    await fnd.waitUntilHealthy()
    return fnd
  }

  async api(path: string, init: RequestInit = {}): Promise<Response> {
    const headers = { authorization: `Bearer ${this.token}`, ...init.headers }
    return fetch(this.url + path, { ...init, headers })
  }

  async deploy(name: string, source: string, flags: readonly string[] = []): Promise<Deployed> {
    return deployFrom(this.dir, this.environment, name, source, flags, this.program)
  }

  /** Stores further functions of the same bundle. */
  async addCopies(first: Deployed, count: number): Promise<void> {
    const { image } = (await (await this.api(`/v2/fns/${first.fn_id}`)).json()) as {
      image: string
    }
    let createdCount = 0
    const writer = async (): Promise<void> => {
      while (createdCount < count) {
        createdCount += 1
        const body = JSON.stringify({ name: `copy-${createdCount}`, app_id: first.app_id, image })
        const headers = { 'content-type': 'application/json' }
        const response = await this.api('/v2/fns', { method: 'POST', headers, body })
        if (!response.ok) throw new Error(`cannot create a function: ${await response.text()}`)
      }
    }
    await Promise.all(Array.from({ length: writersMax }, writer))
  }

  async describe(fnId: string): Promise<Described> {
    return (await this.api(`/fnd/v1/fns/${fnId}`)).json() as Promise<Described>
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
    rmSync(this.dir, { recursive: true, force: true })
  }
}

/** Runs `fnd deploy`; `environment` names the server. */
export function deployFrom(
  dir: string,
  environment: Readonly<Record<string, string | undefined>>,
  name: string,
  source: string,
  flags: readonly string[] = [],
  client = binary,
): Deployed {
  const file = join(dir, `${name}.ts`)
  writeFileSync(file, source)
  const run = Bun.spawnSync([client, 'deploy', file, '--app', 'bench', '--json', ...flags], {
    env: environment,
    cwd: dir,
  })
  if (run.exitCode !== 0) throw new Error(`deploy failed: ${run.stderr.toString()}`)
  return JSON.parse(run.stdout.toString()) as Deployed
}

/** User and system CPU time of a process so far, in µs. */
export function cpuUs(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  // Fields 14 and 15 of proc(5), in ticks of 10 ms.
  return (Number(fields[11]) + Number(fields[12])) * 10_000
}

/** Kilobytes from /proc/<pid>/smaps_rollup. */
export function memoryKb(pid: number, field: 'Rss' | 'Pss'): number {
  const text = readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8')
  return Number(new RegExp(`^${field}: +(\\d+)`, 'm').exec(text)?.[1] ?? 0)
}

/** The resident memory of a process in MiB: now (`VmRSS`), or at its peak (`VmHWM`). */
export function statusMb(pid: number, field: 'VmRSS' | 'VmHWM'): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return Number(new RegExp(`${field}:\\s+(\\d+)`).exec(status)?.[1]) / 1024
}

/** Also appends the cells as a line of JSON if `FND_BENCH_TABLES` names a file. */
export function table(rows: readonly (readonly (string | number)[])[]): void {
  const cells = rows.map(row => row.map(cell => (typeof cell === 'number' ? round(cell) : cell)))
  const path = process.env.FND_BENCH_TABLES
  if (path !== undefined) appendFileSync(path, `${JSON.stringify(cells)}\n`)
  const widths = (cells[0] ?? []).map((_, i) => Math.max(...cells.map(row => row[i]?.length ?? 0)))
  for (const row of cells) {
    console.log(
      row
        .map((cell, i) => cell.padEnd(widths[i] ?? 0))
        .join('  ')
        .trimEnd(),
    )
  }
}

function round(value: number): string {
  if (!Number.isFinite(value)) return '-'
  return value >= 100 ? String(Math.round(value)) : String(Math.round(value * 100) / 100)
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b)
  return sorted[Math.floor(sorted.length / 2)] ?? Number.NaN
}
