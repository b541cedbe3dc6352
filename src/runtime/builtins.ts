/**
 * What the forms of handlers take from Bun itself. They import it as `#builtins`, for which
 * package.json gives the build for Node `on-node/builtins.ts` instead.
 */

export type CookieInit = Bun.CookieInit & { readonly name: string; readonly value: string }

/** The cookies of a request, and the changes that its handler makes to them. */
export interface CookieJar extends Iterable<[name: string, value: string]> {
  get(name: string): string | null
  has(name: string): boolean
  set(cookie: CookieInit): void
  toSetCookieHeaders(): string[]
}

export interface Builtins {
  /** The file into which the runtime is bundled, as stack traces name it. */
  readonly ownFile: string
  cookieJar(header: string): CookieJar
  /** The value of a `Set-Cookie` header. */
  cookieLine(cookie: CookieInit): string
  mediaTypeOf(fileName: string): string
  md5Hex(text: string): string
  stripAnsi(text: string): string
  /** The source of a function without comments, in the layout in which Bun prints it. */
  sourceOf(call: unknown): string
  /** Accepts any method, and a stream as the body of each. */
  newRequest(url: string, init: RequestInit | Request): Request
  /** A response that only the runtime's own server may read. */
  finalResponse(text: string, init: ResponseInit): Response
  /** Whether the headers of a response can be changed, and describe its body. */
  isEditable(response: Response): boolean
}

export const builtins: Builtins = {
  ownFile: import.meta.path,
  cookieJar: header => new Bun.CookieMap(header),
  cookieLine: ({ name, value, ...options }) => String(new Bun.Cookie(name, value, options)),
  mediaTypeOf: fileName => Bun.file(fileName).type,
  md5Hex: text => Bun.MD5.hash(text, 'hex'),
  stripAnsi: text => Bun.stripANSI(text),
  sourceOf: call => Function.prototype.toString.call(call),
  newRequest: (url, init) => new Request(url, init),
  finalResponse: (text, init) => new Response(text, init),
  isEditable: () => true,
}
