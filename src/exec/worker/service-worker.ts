/** The older form of Workers: `addEventListener('fetch', event => event.respondWith(…))`. */
let listener: ((event: object) => void) | undefined

export function installFetchEvents(): void {
  const add = globalThis.addEventListener as (...args: unknown[]) => void
  const addEventListener = (type: string, given: typeof listener, options: unknown) => {
    if (type === 'fetch') listener ??= given
    else add(type, given, options)
  }
  Object.assign(globalThis, { addEventListener })
}

/** The listener as an app; undefined when the code has added none. */
export function serviceWorker(): object | undefined {
  if (listener === undefined) return undefined
  const fetch = (request: Request, _env: unknown, ctx: object) =>
    new Promise(respondWith => listener?.({ ...ctx, type: 'fetch', request, respondWith }))
  return { port: process.env.PORT, fetch }
}
