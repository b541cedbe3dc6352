/**
 * Whether code that answers requests has routes of its own, so that it is to get whatever comes
 * below its address. An app of a framework has; what a plain function does its text says.
 */

/** An app object, or what describes a server: its URLs begin at its address, whatever that is. */
export function isApp(exported: Readonly<Record<string, unknown>>): boolean {
  const prototype = Object.getPrototypeOf(exported) as unknown
  const isPlain = prototype === Object.prototype || prototype === null
  return !isPlain || Array.isArray(exported.routes) || exported.port !== undefined
}

export function hasRoutes(call: (...args: unknown[]) => unknown): boolean {
  const text = Function.prototype.toString.call(call)
  return comparesPaths(text) || handsOn(text) || isOfApp(text)
}

/** An app's `fetch` on its own, or what an adapter makes of it: `req => app.fetch(req)`. */
export function isAppFetch(call: unknown): boolean {
  const text = Function.prototype.toString.call(call)
  if (!/^(?:async\s*)?(?:function\b[^(]*)?\(?req(?:uest)?\b/.test(text)) return false
  const isAdapter = /\.fetch\(req(?:uest)?[,)]|\bfetchRequestHandler\(/.test(text)
  return isAdapter || (isOfApp(text) && /\breq(?:uest)?\.method\b/.test(text))
}

/** Whether the code routes by paths of its own; one that begins with `/t/` is fnd's. */
function comparesPaths(text: string): boolean {
  if (/\bnew URLPattern\(|\bpathname\]/.test(text)) return true
  const whole = /(?:[!=]==?|\bcase|\bstartsWith\()\s*["'`]\/(?!t\/)/
  const pattern = /\/\^\\\/(?!t\\\/)/
  return /\bpathname\b/.test(text) && (whole.test(text) || pattern.test(text))
}

/** `fetch: request => router.fetch(request)` */
function handsOn(text: string): boolean {
  const [, alone, first] = /^(?:async\s+)?(?:(\w+)\s*=>|[^(]*\(\s*(\w+))/.exec(text) ?? []
  const name = alone ?? first
  const handed = String.raw`\b(?!globalThis|self)\w+\.(?:fetch|handle|handler)\(\s*${name}\b`
  // Adapters are plain functions: `fetchRequestHandler({ req, router })` of tRPC.
  return name !== undefined && (new RegExp(handed).test(text) || /RequestHandler\(/.test(text))
}

/** `fetch: app.fetch`, which is bound to its app in one way or the other. */
function isOfApp(text: string): boolean {
  const isArrow = /^(?:async\s*)?(?:\([^)]*\)|\w+)\s*=>/.test(text)
  return text.includes('[native code]') || (isArrow && /\bthis\b/.test(text))
}
