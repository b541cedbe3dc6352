/**
 * Runs before a service's code on the embedded runtime. Each function runs from its own source
 * text, so it must refer to nothing else in this file.
 */

/** The log recognises the file's frames by this name, so it must differ from a project's files. */
export const preloadName = 'fnd-preload.js'

/** Makes installed packages win over Bun's built-in replacements. */
export function preferInstalledPackages(): void {
  const fs = process.getBuiltinModule('node:fs')
  const { dirname, join } = process.getBuiltinModule('node:path')
  const Module = process.getBuiltinModule('node:module')
  const load = Module.createRequire(join(process.cwd(), 'index.js'))
  const imported = ['ws', 'undici', 'node-fetch']
  const replaced = [...imported, 'isomorphic-fetch', '@vercel/fetch', 'abort-controller']

  const pick = (target: unknown, condition: string): string | undefined => {
    if (!(target instanceof Object)) return typeof target === 'string' ? target : undefined
    const keys = ['.', 'node', 'default', condition]
    const matching = Object.entries(target).filter(([key]) => keys.includes(key))
    return matching.map(([, value]) => pick(value, condition)).find(Boolean)
  }
  const find = (name: string, from: string, condition: string): string | undefined => {
    const dir = join(from, 'node_modules', name)
    if (!fs.existsSync(join(dir, 'package.json'))) {
      return from === dirname(from) ? undefined : find(name, dirname(from), condition)
    }
    const { exports, main } = JSON.parse(fs.readFileSync(join(dir, 'package.json'), 'utf8'))
    return Bun.resolveSync(join(dir, pick(exports, condition) ?? main ?? 'index.js'), dir)
  }

  // Bun resolves `import` of these names before any hook, but takes the exports from the built-in
  // module's object. Getters on that object load the installed package at the first `import`.
  for (const name of imported) {
    const froms = [dirname(Bun.main), process.cwd(), join(process.cwd(), 'node_modules/.pnpm')]
    const file = froms.map(from => find(name, from, 'import')).find(Boolean)
    if (file === undefined) continue
    const builtin = load(name)
    const words = fs.readFileSync(file, 'utf8').match(/\bexport(?:s\.\w+|\s*\{[^}]*|[\w ]+)/g) ?? []
    const keys = [...Object.keys(builtin), 'default', ...(words.join().match(/\w+/g) ?? [])]
    for (const key of new Set(keys)) {
      const get = () => (key === 'default' ? (load(file).default ?? load(file)) : load(file)[key])
      Reflect.defineProperty(builtin, key, { get, enumerable: true, configurable: true })
    }
  }

  type Resolve = (name: string, parent?: { filename?: string }, ...rest: unknown[]) => string
  const hooks = Module as unknown as { _resolveFilename: Resolve }
  const resolve = hooks._resolveFilename
  hooks._resolveFilename = (name, parent, ...rest) => {
    const installed = () => find(name, dirname(parent?.filename ?? '/'), 'require')
    try {
      return (replaced.includes(name) && installed()) || resolve.call(Module, name, parent, ...rest)
    } catch (error) {
      // If package.json repeats a key, Bun takes the first value, and Node the last.
      const file = /^(?:@[^/]+\/)?\w[^/]*$/.test(name) ? installed() : undefined
      if (file === undefined) throw error
      return file
    }
  }
}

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
