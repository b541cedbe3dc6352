/**
 * Bun's substitutes for HTTP clients call its own `fetch`, which reads files. Code that lacks the
 * real package gets them through these virtual modules, which refuse the same URLs as `fetch`.
 */
import { withWebSchemes } from '../fixes/schemes.ts'

type Fetch = (input: unknown, init?: unknown) => Promise<unknown>
type Substitute = Fetch & { readonly fetch: Fetch; readonly request: Fetch }

function guardFunction(substitute: Substitute): object {
  const fetch = withWebSchemes(substitute)
  return Object.assign(fetch, substitute, { fetch, default: fetch })
}

function guardUndici(substitute: Substitute): object {
  const { fetch, request } = substitute
  const copy = { ...substitute, fetch: withWebSchemes(fetch), request: withWebSchemes(request) }
  return Object.assign(copy, { default: copy })
}

/** This package exports a function that wraps a `fetch`, which is Bun's own by default. */
function guardWrapper(wrap: Substitute): object {
  return (fetch: unknown = globalThis.fetch) => wrap(fetch)
}

const guards: ReadonlyMap<string, (substitute: Substitute) => object> = new Map([
  ['@vercel/fetch', guardWrapper],
  ['isomorphic-fetch', guardFunction],
  ['next/dist/compiled/node-fetch', guardFunction],
  ['next/dist/compiled/undici', guardUndici],
  ['node-fetch', guardFunction],
  ['undici', guardUndici],
])

/** Returns the name of the virtual module, or undefined if this substitute needs none. */
export function guardedNameOf(name: string): string | undefined {
  return guards.has(name) ? `fnd:${name}` : undefined
}

export function defineGuardedSubstitutes(build: Bun.PluginBuilder): void {
  for (const [name, guard] of guards) {
    build.module(`fnd:${name}`, () => {
      const guarded = guard(process.getBuiltinModule(name) as Substitute)
      // With `__esModule`, a `require` gets the default export.
      return { loader: 'object', exports: { ...guarded, default: guarded, __esModule: true } }
    })
  }
}
