/** Platform-specific globals, installed only on demand: other code would misdetect its platform. */
import { waitUntil } from '../stops/stopping.ts'
import { installCloudflareGlobals } from './cloudflare-globals.ts'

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

/** Only Bun has `cloudflare:workers`. */
export function installWorkersModule(): void {
  const exports = { env: { ...process.env }, waitUntil, WorkerEntrypoint }
  Bun.plugin({
    name: 'cloudflare:workers',
    setup(build) {
      build.module('cloudflare:workers', () => ({ loader: 'object', exports }))
    },
  })
}

/** Makes `node:cluster` report a worker, since fnd's pool takes the role of the primary. */
export function becomeClusterWorker(): void {
  const { EventEmitter } = require('node:events') as typeof import('node:events')
  const worker = Object.assign(new EventEmitter(), { id: 1, process })
  const role = { isPrimary: false, isMaster: false, isWorker: true, worker }
  Object.assign(require('node:cluster'), role)
}

export const installPlatform = { lambda, cloudflare: installCloudflareGlobals }
