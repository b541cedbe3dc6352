/** Passes the preload on to threads and child processes. */
import { preloadFlag } from './names.ts'

type WorkerClass = new (source: unknown, options?: { preload?: string | string[] }) => object

/** Bun applies `--preload` only to the main thread, but has an option of that name for others. */
export function preloadInThreads(path: string): void {
  for (const owner of [globalThis, process.getBuiltinModule('node:worker_threads')]) {
    const Worker = new Proxy(owner.Worker as unknown as WorkerClass, {
      construct(target, [source, options], newTarget) {
        const preload = [path, options?.preload ?? []].flat()
        return Reflect.construct(target, [source, { ...options, preload }], newTarget)
      },
    })
    Object.assign(owner, { Worker })
  }
}

export function preloadInChildren(path: string): void {
  const flag = preloadFlag(path)
  const { BUN_OPTIONS = '' } = process.env
  if (!BUN_OPTIONS.includes(flag)) process.env.BUN_OPTIONS = `${flag} ${BUN_OPTIONS}`.trim()
}
