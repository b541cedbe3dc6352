/** A real S3 server on loopback, which checks signatures, behind a proxy that injects faults. */
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { bucketFrom } from '../../../src/config/client/bucket.ts'
import { S3Bucket } from '../../../src/offsite/bucket/s3.ts'
import { freePort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { condaProgram } from '../conda.ts'

export const credentials = {
  AWS_ACCESS_KEY_ID: 'made-up-id',
  AWS_SECRET_ACCESS_KEY: 'MADE-UP-SECRET',
}

export type Fault =
  | { readonly status: number; readonly code: string; readonly date?: string }
  /** The request is never answered. */
  | 'hang'
  /** The store does the work, and the connection breaks before the response. */
  | 'reset'
  | undefined

/** `line` is the method and the target. The request waits for a promise. */
export type Injector = (line: string, request: IncomingMessage) => Fault | Promise<Fault>

export class S3Store implements AsyncDisposable {
  readonly dir = mkdtempSync(join(tmpdir(), 'fnd-s3-'))
  /** The address of the server itself. */
  readonly directUrl: string
  inject: Injector | undefined
  /** The lines of all requests so far. */
  readonly requests: string[] = []
  uploadedBytes = 0
  readonly #server: Bun.Subprocess
  readonly #proxy = createServer((request, response) => {
    this.#forward(request, response).catch(() => request.socket.destroy())
  })

  static async start(): Promise<S3Store> {
    const store = new S3Store(await condaProgram('rclone'), await freePort())
    await once(store.#proxy.listen(0, '127.0.0.1'), 'listening')
    await until(() => fetch(store.directUrl).catch(() => undefined), 'rclone listens', 60_000)
    return store
  }

  private constructor(rclone: string, port: number) {
    this.directUrl = `http://127.0.0.1:${port}`
    mkdirSync(join(this.dir, 'bucket'))
    const key = Object.values(credentials).join()
    const flags = ['--auth-key', key, '--etag-hash', '', '--config', '']
    this.#server = Bun.spawn(
      [rclone, 'serve', 's3', this.dir, '--addr', `127.0.0.1:${port}`, ...flags],
      { env: {}, stderr: 'ignore' },
    )
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#proxy.address() as AddressInfo).port}`
  }

  /** Changes must go through the server, which caches its directories. */
  client(prefix: string): S3Bucket {
    return new S3Bucket(bucketFrom(credentials, `s3://bucket/${prefix}`, this.url))
  }

  pathOf(key: string): string {
    return join(this.dir, 'bucket', key)
  }

  list(folder: string): string[] {
    return readdirSync(this.pathOf(folder)).sort()
  }

  /** Delays the next such request. Resolves, when it arrives, with the function that frees it. */
  hold(pattern: RegExp): Promise<() => void> {
    return new Promise(arrived => {
      this.inject = line => {
        if (!pattern.test(line)) return undefined
        this.inject = undefined
        return new Promise(resolve => arrived(() => resolve(undefined)))
      }
    })
  }

  async #forward(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = '', url = '' } = request
    const body = Buffer.concat(await request.toArray())
    this.requests.push(`${method} ${url}`)
    const fault = await this.inject?.(`${method} ${url}`, request)
    if (fault === 'hang') return
    if (typeof fault === 'object') {
      response.writeHead(fault.status, fault.date ? { date: fault.date } : {})
      response.end(`<Error><Code>${fault.code}</Code></Error>`)
      return
    }
    this.uploadedBytes += body.length
    const headers = request.headers as Record<string, string>
    const result = await fetch(this.directUrl + url, {
      method,
      headers,
      ...(method === 'PUT' && { body }),
    })
    const content = await result.bytes()
    if (fault === 'reset') request.socket.destroy()
    else response.writeHead(result.status).end(content)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#proxy.closeAllConnections()
    this.#proxy.close()
    this.#server.kill('SIGKILL')
    await this.#server.exited
    rmSync(this.dir, { recursive: true, force: true })
  }
}
