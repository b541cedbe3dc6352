/**
 * Runs before a service's code on the embedded runtime, after the preload that functions have too.
 * It runs from its own source text, so it must refer to nothing else.
 */

/**
 * Bun starts a server for a main file that exports `app` or `fetch`. Code for Node exports those
 * for its tests, and listens by itself.
 */
export function serveExportsOnlyAsBun(): void {
  const { serve } = Bun
  const guarded = (options: Parameters<typeof serve>[0]) => {
    const [, , caller = ''] = new Error().stack?.split('\n') ?? []
    const hasFetch = typeof options?.fetch === 'function'
    const isMeant = hasFetch && !process.env.FND_AS_NODE
    if (isMeant || !caller.includes('bun:main')) return serve(options)
    // A web process that has nothing else to do can only have meant its export.
    if (hasFetch && process.env.PORT) process.once('beforeExit', () => serve(options))
    // Bun goes on to announce the server.
    const { debug } = console
    console.debug = () => void Object.assign(console, { debug })
    return {}
  }
  Object.assign(Bun, { serve: guarded })
}
