/** The older form of Workers: `addEventListener('fetch', event => event.respondWith(…))`. */
type Listener = (event: object) => unknown

const listeners = new Map<string, Listener>()

export function installWorkerEvents(): void {
  const add = globalThis.addEventListener as (...args: unknown[]) => void
  const addEventListener = (type: string, given: Listener, options: unknown) => {
    if (!['fetch', 'scheduled', 'queue'].includes(type)) add(type, given, options)
    else if (!listeners.has(type)) listeners.set(type, given)
  }
  Object.assign(globalThis, { addEventListener })
}

/** The listeners as an app; undefined when the code has added none. */
export function serviceWorker(): object | undefined {
  if (listeners.size === 0) return undefined
  const handlers = [...listeners].map(([type, listener]) => [
    type,
    (given: object, _env: unknown, ctx: object) =>
      type === 'fetch'
        ? new Promise(respondWith => listener({ ...ctx, type, request: given, respondWith }))
        : listener({ ...ctx, ...given, type }),
  ])
  return { port: process.env.PORT, ...Object.fromEntries(handlers) }
}
