/** The work of scale.ts: three kinds of code, each with synchronous and with queued calls. */
import { pbkdf2Sync } from 'node:crypto'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binary, type Deployed } from '../fnd.ts'
import type { SmallNodes } from './nodes.ts'

export interface Load {
  readonly name: string
  readonly code: Code
  readonly isQueued: boolean
}

interface Code {
  readonly files: Readonly<Record<string, string>>
  /** The file or directory to deploy, and its flags. */
  readonly deploy: string
  /** Enough callers to keep one node full. */
  readonly clientsPerNode: number
}

const computeMs = 10

/**
 * The iterations of PBKDF2 that take `computeMs` on this machine. No constant would do, because a
 * processor with SHA instructions is several times as fast as one without.
 */
function calibrateIterations(): number {
  const iterations = 20_000
  const timesMs = Array.from({ length: 5 }, () => {
    const fromMs = performance.now()
    pbkdf2Sync('password', 'salt', iterations, 32, 'sha256')
    return performance.now() - fromMs
  })
  return Math.round((iterations * computeMs) / Math.min(...timesMs))
}

const compute = `pbkdf2Sync('password', 'salt', ${calibrateIterations()}, 32, 'sha256')`

const codes: Readonly<Record<string, Code>> = {
  computes: {
    files: {
      'work.js': `import { pbkdf2Sync } from 'node:crypto'
export default () => ${compute}.toString('hex')`,
    },
    deploy: 'work.js',
    clientsPerNode: 8,
  },
  waits: {
    files: { 'work.js': "export default () => Bun.sleep(500).then(() => 'done')" },
    deploy: 'work.js --concurrency 4',
    clientsPerNode: 24,
  },
  service: {
    files: {
      'package.json': '{ "scripts": { "start": "node server.js" } }',
      'server.js': `const { pbkdf2Sync } = require('node:crypto')
const respond = (_, response) => response.end(${compute})
require('node:http').createServer(respond).listen(process.env.PORT)`,
    },
    deploy: '. --runtime embedded',
    clientsPerNode: 8,
  },
}

export const loads: readonly Load[] = Object.entries(codes).flatMap(([name, code]) => [
  { name, code, isQueued: false },
  { name: `${name}-queued`, code, isQueued: true },
])

const batchSize = 50
/** Well above what the queue lets run at once. */
const backlogMin = 400

/** A function that is deployed for one measurement, and the clients that call it. */
export class Running implements AsyncDisposable {
  readonly path: string
  readonly #nodes: SmallNodes
  readonly #load: Load
  readonly #fnId: string
  #clients: Promise<void>[] = []
  #isStopping = false
  #failures = 0
  #batches = 0
  /** The calls that the nodes had run before the first batch. */
  #ranBefore: number | undefined

  private constructor(nodes: SmallNodes, load: Load, { fn_id: fnId, url }: Deployed) {
    this.#nodes = nodes
    this.#load = load
    this.#fnId = fnId
    this.path = load.isQueued ? `/invoke/${fnId}/batch` : new URL(url).pathname
  }

  static async deploy(nodes: SmallNodes, load: Load): Promise<Running> {
    const { dir: parent, url, token } = nodes.first
    const dir = join(parent, load.name)
    mkdirSync(dir, { recursive: true })
    for (const [name, text] of Object.entries(load.code.files)) writeFileSync(join(dir, name), text)
    const flags = ['--app', 'bench', '--name', load.name, '--url', url, '--token', token, '--json']
    const run = Bun.$`${binary} deploy ${load.code.deploy.split(' ')} ${flags}`.cwd(dir).quiet()
    return new Running(nodes, load, await run.json())
  }

  /** Sends to `urls` in turn as much as `nodeCount` nodes can run. */
  start(urls: readonly string[], nodeCount: number): void {
    const urlAt = (at: number) => `${urls[at % urls.length]}${this.path}`
    const length = this.#load.code.clientsPerNode * nodeCount
    this.#isStopping = false
    this.#clients = this.#load.isQueued
      ? [this.#keepBacklog(urlAt)]
      : Array.from({ length }, (_, at) => this.#keepCalling(urlAt(at)))
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    await Promise.all(this.#clients)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
    await this.#nodes.first.api('DELETE', `/v2/fns/${this.#fnId}`)
    await this.#nodes.waitUntilIdle()
    if (this.#failures > 0) throw new Error(`${this.#failures} calls of ${this.#load.name} failed`)
  }

  async #post(url: string, body = ''): Promise<void> {
    const response = await fetch(url, { method: 'POST', body })
    await response.arrayBuffer()
    if (!response.ok) this.#failures += 1
  }

  async #keepCalling(url: string): Promise<void> {
    while (!this.#isStopping) await this.#post(url)
  }

  async #keepBacklog(urlAt: (at: number) => string): Promise<void> {
    const ranNow = async () => {
      // A node that is joining does not respond yet.
      const counts = await this.#nodes.completed().catch(() => undefined)
      return counts?.reduce((sum, count) => sum + count, 0)
    }
    for (; !this.#isStopping; await Bun.sleep(1000)) {
      const ran = await ranNow()
      if (ran === undefined) continue
      this.#ranBefore ??= ran
      while (this.#batches * batchSize - (ran - this.#ranBefore) < backlogMin)
        await this.#post(urlAt(this.#batches++), '{"body":""}\n'.repeat(batchSize))
    }
  }
}
