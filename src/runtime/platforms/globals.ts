/** Platform-specific globals, installed only on demand: other code would misdetect its platform. */
import { readFileSync } from 'node:fs'
import { waitUntil } from '../stopping.ts'

function lambda(): void {
  const { env } = process
  env.LAMBDA_TASK_ROOT ??= process.cwd()
  env.AWS_LAMBDA_FUNCTION_NAME ??= env.FN_FN_NAME
  env.AWS_LAMBDA_FUNCTION_MEMORY_SIZE ??= env.FN_MEMORY
}

/** The base class of Cloudflare entry points. Each request gets its own instance. */
export class WorkerEntrypoint {
  constructor(ctx: unknown, env: unknown) {
    Object.assign(this, { ctx, env })
  }
}

function cloudflare(): void {
  // A cache may drop any entry at any time. This one keeps none.
  const cache = {
    match: async () => undefined,
    put: async () => undefined,
    delete: async () => false,
  }
  Object.assign(globalThis, { caches: { default: cache, open: async () => cache } })
  Object.assign(Request.prototype, { cf: Object.freeze({}) })
  const wait = (ms: number) => new Promise(resolve => setTimeout(resolve, ms))
  Object.assign(globalThis, { scheduler: { wait } })
  const timingSafeEqual = (a: Uint8Array, b: Uint8Array): boolean =>
    require('node:crypto').timingSafeEqual(a, b)
  Object.assign(crypto.subtle, { timingSafeEqual })
}

/** `cloudflare:workers`, and the imports of files that are not code. Only Bun has these. */
export function installWorkerModules(): void {
  const exports = { env: { ...process.env }, waitUntil, WorkerEntrypoint }
  Bun.plugin({
    name: 'modules of Workers',
    setup(build) {
      build.module('cloudflare:workers', () => ({ loader: 'object', exports }))
      build.onLoad({ filter: /\.(?:wasm|bin|html|sql)$/ }, ({ path }) => ({
        loader: 'object',
        exports: { default: moduleOf(path) },
      }))
    },
  })
}

function moduleOf(path: string): unknown {
  const bytes = readFileSync(path)
  if (path.endsWith('.wasm')) return new WebAssembly.Module(bytes)
  return path.endsWith('.bin') ? new Uint8Array(bytes).buffer : bytes.toString()
}

/** Makes `node:cluster` report a worker, since fnd's pool takes the role of the primary. */
export function becomeClusterWorker(): void {
  const { EventEmitter } = require('node:events') as typeof import('node:events')
  const worker = Object.assign(new EventEmitter(), { id: 1, process })
  const role = { isPrimary: false, isMaster: false, isWorker: true, worker }
  Object.assign(require('node:cluster'), role)
}

export const installPlatform = { lambda, cloudflare }
