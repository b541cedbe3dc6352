/** Globals and variables for code of one platform. Other code would take them for that platform. */
import { readFileSync } from 'node:fs'

function lambda(): void {
  const { env } = process
  env.LAMBDA_TASK_ROOT ??= process.cwd()
  env.AWS_LAMBDA_FUNCTION_NAME ??= env.FN_FN_NAME
  env.AWS_LAMBDA_FUNCTION_MEMORY_SIZE ??= env.FN_MEMORY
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
  Bun.plugin({
    name: 'modules of Workers',
    setup(build) {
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

export const installPlatform = { lambda, cloudflare }
