/** Passes the preload on to threads and child processes. */
import { preloadFlag } from './names.ts'

type WorkerClass = new (source: unknown, options?: { preload?: string | string[] }) => object

/** Bun applies `--preload` only to the main thread, but has an option of that name for others. */
function preloadInWorkersOf(owner: { readonly Worker: unknown }, path: string): void {
  const Worker = new Proxy(owner.Worker as WorkerClass, {
    construct(target, [source, options], newTarget) {
      const preload = [path, options?.preload ?? []].flat()
      return Reflect.construct(target, [source, { ...options, preload }], newTarget)
    },
  })
  Object.assign(owner, { Worker })
}

export function preloadInWebWorkers(path: string): void {
  preloadInWorkersOf(globalThis, path)
}

/** This loads Node's streams, which takes a seventh of a function's cold start. */
export function preloadInNodeThreads(path: string): void {
  preloadInWorkersOf(process.getBuiltinModule('node:worker_threads'), path)
}

export function preloadInChildren(path: string): void {
  const flag = preloadFlag(path)
  const { BUN_OPTIONS = '' } = process.env
  if (!BUN_OPTIONS.includes(flag)) process.env.BUN_OPTIONS = `${flag} ${BUN_OPTIONS}`.trim()
}
