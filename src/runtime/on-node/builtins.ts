/** Node's counterparts of what the forms of handlers take from Bun. */
import { createRequire } from 'node:module'
import { stripVTControlCharacters } from 'node:util'
import { lookup, mimes } from 'mrmime'
import type { Builtins } from '../builtins.ts'
import { cookieLine, NodeCookieJar } from './cookies.ts'
import { normalised } from './function-text.ts'
import { newRequest } from './requests.ts'
import { textResponse } from './text-responses.ts'

const load = createRequire(import.meta.url)

export const builtins: Builtins = {
  ownFile: import.meta.url,
  cookieJar: header => new NodeCookieJar(header),
  cookieLine,
  mediaTypeOf,
  md5Hex: text => load('node:crypto').createHash('md5').update(text).digest('hex'),
  stripAnsi: stripVTControlCharacters,
  sourceOf,
  newRequest,
  finalResponse: textResponse,
  isEditable,
}

/** `fetch` and `Response.redirect` freeze the headers. `decoding-fetch.ts` may replace them. */
function isEditable(response: Response): boolean {
  const { url, status } = response
  return Object.hasOwn(response, 'headers') || (!url && (status < 300 || status >= 400))
}

/** Some forms ask again in every call. */
const sources = new WeakMap<object, string>()

function sourceOf(call: unknown): string {
  const text = sources.get(call as object) ?? normalised(Function.prototype.toString.call(call))
  sources.set(call as object, text)
  return text
}

// Bun's table differs from this one for these.
Object.assign(mimes, { ico: 'image/x-icon', xml: 'application/xml' })

const utf8Types = /^(?:text\/(?:html|css|javascript|plain)|application\/json)$/

function mediaTypeOf(fileName: string): string {
  const type = lookup(fileName) ?? 'application/octet-stream'
  return utf8Types.test(type) ? `${type};charset=utf-8` : type
}
