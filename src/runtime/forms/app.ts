/** Recognises framework apps. The manifest says whether a project's own code does routing. */
import { builtins } from '#builtins'

/** Whether it is an app object or server options, whose URLs are relative to the mount path. */
export function isApp(exported: Readonly<Record<string, unknown>>): boolean {
  const prototype = Object.getPrototypeOf(exported) as unknown
  const isPlain = prototype === Object.prototype || prototype === null
  return !isPlain || Array.isArray(exported.routes) || exported.port !== undefined
}

/** A plain `{ fetch }`, which is written to be called and not to listen. */
export function isWorker(exported: Readonly<Record<string, unknown>> | undefined): boolean {
  return typeof exported?.fetch === 'function' && !isApp(exported) && !isBoundToApp(exported.fetch)
}

/** An app's `fetch` on its own, or what an adapter makes of it: `req => app.fetch(req)`. */
export function isAppFetch(call: unknown): boolean {
  const text = builtins.sourceOf(call)
  if (!/^(?:async\s*)?(?:function\b[^(]*)?\(?req(?:uest)?\b/.test(text)) return false
  const isAdapter = /\.fetch\(req(?:uest)?[,)]|\bfetchRequestHandler\)?\(/.test(text)
  return isAdapter || (isBoundToApp(call) && /\breq(?:uest)?\.method\b/.test(text))
}

/** `fetch: app.fetch`, which is bound to its app in one way or the other. */
export function isBoundToApp(call: unknown): boolean {
  const text = builtins.sourceOf(call)
  const isArrow = /^(?:async\s*)?(?:\([^)]*\)|\w+)\s*=>/.test(text)
  return text.includes('[native code]') || (isArrow && /\bthis\b/.test(text))
}
