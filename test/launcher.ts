/** Starts and stops an fnd server for tests and benchmarks, and runs commands beside it. */
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { createServer, type ListenOptions, type Server } from 'node:net'
import { join } from 'node:path'
import { ignoreCodes } from '../src/base/errors.ts'
import { isAlive } from './processes.ts'
import { until } from './until.ts'

export type Variables = Readonly<Record<string, string>>

/** Many tests watch their apps through a server of their own on loopback. */
export const withOpenHost: Variables = { FND_ALLOW_HOST: 'all' }
/** Undoes that, for the tests of the manual and of the defaults. */
export const withClosedHost: Variables = { FND_ALLOW_HOST: '' }

export interface CliResult {
  readonly code: number
  readonly stdout: string
  readonly stderr: string
}

export class Launcher {
  readonly dir: string
  readonly dataDir: string
  readonly #env: Variables
  readonly #logPrefix: string | undefined
  #process: Bun.Subprocess | undefined
  #starts = 0
  #lastToken: string | undefined

  /** Each start logs to `<logPrefix>-<number>.log`, or without a prefix to this terminal. */
  constructor(dir: string, env: Variables, logPrefix?: string) {
    this.dir = dir
    this.dataDir = join(dir, 'data')
    this.#env = env
    this.#logPrefix = logPrefix
  }

  get environment(): Record<string, string> {
    return {
      PATH: process.env.PATH ?? '',
      HOME: this.dir,
      XDG_STATE_HOME: join(this.dir, 'state'),
      FND_DATA: this.dataDir,
      FND_LISTEN: '127.0.0.1:0',
      FND_LOG_FORMAT: 'json',
      // Several tests and benchmarks kill a node again and again.
      FND_SAFE_MODE: 'off',
      // What needs no Docker daemon must not depend on whether this machine has one.
      DOCKER_HOST: 'none',
      ...withOpenHost,
      ...this.#env,
    }
  }

  get process(): Bun.Subprocess {
    if (this.#process === undefined) throw new Error('fnd was not started')
    return this.#process
  }

  get pid(): number {
    return this.process.pid
  }

  get isRunning(): boolean {
    return this.#process !== undefined && isAlive(this.#process.pid)
  }

  get exited(): Promise<number> {
    return this.#process?.exited ?? Promise.resolve(0)
  }

  /** A node that has been removed has erased the file, and its last known token is returned. */
  get token(): string {
    const path = join(this.dataDir, 'admin.token')
    const read = () => readFileSync(path, 'utf8').trim()
    this.#lastToken = ignoreCodes(['ENOENT'], read) ?? this.#lastToken ?? read()
    return this.#lastToken
  }

  get logPath(): string {
    return `${this.#logPrefix}-${this.#starts}.log`
  }

  logText(): string {
    return existsSync(this.logPath) ? readFileSync(this.logPath, 'utf8') : ''
  }

  /** Returns without waiting for fnd to listen. */
  launch(command: readonly string[]): void {
    this.#starts += 1
    const output = this.#logPrefix === undefined ? 'inherit' : Bun.file(this.logPath)
    this.#process = Bun.spawn([...command], {
      env: this.environment,
      cwd: this.dir,
      stdio: ['ignore', output, output],
    })
  }

  /** Like `until`, but rejects with the output of fnd if it exits first. */
  untilStarted<T>(probe: () => T | undefined | Promise<T | undefined>): Promise<T> {
    return until(async () => {
      const hasExited = this.process.exitCode !== null || this.process.signalCode !== null
      const result = await probe()
      if (result !== undefined || !hasExited) return result
      throw new Error(`fnd exited during startup:\n${this.logText()}`)
    }, `fnd listens in ${this.dir}`)
  }

  /** Resolves with the exit code, which is null if the signal ended the process. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<number | null> {
    this.#process?.kill(signal)
    await this.exited
    return this.#process?.exitCode ?? null
  }

  /** Runs a command with the variables of the server. */
  async runBeside(command: readonly string[]): Promise<CliResult> {
    const child = Bun.spawn([...command], {
      env: this.environment,
      cwd: this.dir,
      stdio: ['ignore', 'pipe', 'pipe'],
    })
    const [stdout, stderr] = await Promise.all([child.stdout.text(), child.stderr.text()])
    return { code: await child.exited, stdout, stderr }
  }
}

/**
 * Below the ephemeral range, where an outgoing connection may take a port at any time. The range is
 * no wider than 10,000, because a server opens its console that far above its own port.
 */
const [portMin, portMax] = [22_000, 32_000]
/** Keeps the garbage collector from closing them. */
const portLocks: Server[] = []

/**
 * Reserves a free port and the one after it, which fnd uses for peers by default. No other test
 * gets them while this process runs, so a server can stop and bind them again.
 */
export async function freePort(): Promise<number> {
  const pairCount = (portMax - portMin) / 2
  const first = Math.floor(Math.random() * pairCount)
  for (let tried = 0; tried < pairCount; tried++) {
    const port = portMin + 2 * ((first + tried) % pairCount)
    // An abstract socket is a lock between processes, which the kernel releases at exit.
    const lock = await tryListen({ path: `\0fnd-test-port-${port}` })
    if (lock === undefined) continue
    lock.unref()
    portLocks.push(lock)
    if ((await isFree(port)) && (await isFree(port + 1))) return port
  }
  throw new Error(`every port from ${portMin} to ${portMax} is reserved or in use`)
}

/** For a node that joins. With port 0 it announces a port, which another test may bind first. */
export async function reservePeerPort(): Promise<Variables> {
  return { FND_PEER_LISTEN: `127.0.0.1:${await freePort()}` }
}

async function isFree(port: number): Promise<boolean> {
  const probe = await tryListen({ host: '127.0.0.1', port })
  if (probe === undefined) return false
  await once(probe.close(), 'close')
  return true
}

/** Resolves with undefined if the address is in use. */
function tryListen(address: ListenOptions): Promise<Server | undefined> {
  return new Promise((resolve, reject) => {
    const server = createServer().listen(address, () => resolve(server))
    server.once('error', (error: NodeJS.ErrnoException) =>
      error.code === 'EADDRINUSE' ? resolve(undefined) : reject(error),
    )
  })
}
