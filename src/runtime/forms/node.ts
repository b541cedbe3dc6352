/** Node handlers, `(request, response)`, with the helpers that Vercel and Google add to both. */

import { readFile } from 'node:fs'
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import { join } from 'node:path'
import { builtins } from '#builtins'
import type { CookieInit } from '../builtins.ts'
import { peerOf } from '../caller.ts'
import { textOrBytesOf } from './input.ts'
import { bodyBytesMax, tooLargeText } from './whole-body.ts'

type Call = (...args: unknown[]) => unknown

/** The names of the first two parameters, as far as they are plain names. */
function parametersOf(call: unknown): readonly (string | undefined)[] {
  const pattern = /^(?:async\s+)?(?:function\b[^(]*|\w+\s*)?\(\s*([\w$]+|\{[^()]*\})\s*,\s*([\w$]+)/
  const [, first, second] = pattern.exec(builtins.sourceOf(call)) ?? []
  return [first, second]
}

/** Whether the second parameter is a response to write to, rather than a context. */
export function isRequestListener(call: unknown): call is Call {
  if (typeof call !== 'function') return false
  const [, second] = parametersOf(call)
  if (second === undefined) return false
  if (/^_?(?:res|resp|response|reply|rsp)\d*$/i.test(second)) return true
  const uses = String.raw`\b${second.replaceAll('$', '\\$')}\.(?:end|send|json|status|writeHead)\(`
  return new RegExp(uses).test(builtins.sourceOf(call))
}

/** Whether the handler expects a parsed body. `maybe`: it may wrap another handler that does. */
function wantsBody(call: Call): 'yes' | 'no' | 'maybe' {
  const text = builtins.sourceOf(call)
  if (/\.(?:on|pipe|setEncoding)\(|\bfor await\b/.test(text)) return 'no'
  return /\b(?:body|rawBody)\b/.test(text) ? 'yes' : 'maybe'
}

/** Vercel's limit. */
const autoParsedBytesMax = 4_500_000

/** Uploads and open-ended texts stay streams. */
function isSmallData({ headers }: IncomingMessage): boolean {
  const { 'content-type': type = '', 'content-length': length } = headers
  const isParsed = /^application\/(?:(?:[\w.-]+\+)?json|x-www-form-urlencoded)\b/i.test(type)
  if (length === undefined) return isParsed
  return (isParsed || /^text\//i.test(type)) && Number(length) <= autoParsedBytesMax
}

export function withHelpers(call: Call): RequestListener {
  const wants = wantsBody(call)
  return async (request, response) => {
    addResponseHelpers(response)
    addExpressHelpers(response as HelperResponse)
    addRequestHelpers(request)
    const isRead = wants === 'yes' || (wants === 'maybe' && isSmallData(request))
    const outcome = isRead && (await addBody(request))
    if (outcome === 'too-large')
      return void (response as HelperResponse).status(413).json({ message: tooLargeText() })
    if (outcome === 'invalid' && wants === 'yes')
      return void response.writeHead(400).end('Invalid JSON')
    const value = await call(request, response)
    // As in micro, the return value is the response, unless one was already sent.
    if (isData(value) && !response.headersSent && !response.writableEnded) {
      ;(response as HelperResponse).send(value)
    }
  }
}

/** Excludes the timer or stream that an arrow function happens to return before it responds. */
function isData(value: unknown): boolean {
  if (typeof value !== 'object') return typeof value === 'string'
  if (value === null || Array.isArray(value) || value instanceof Uint8Array) return true
  return Object.getPrototypeOf(value) === Object.prototype
}

interface HelperResponse extends ServerResponse {
  status(code: number): HelperResponse
  set(name: string | Record<string, string>, value?: string): HelperResponse
  type(type: string): HelperResponse
  sendStatus(code: number): HelperResponse
  send(value: unknown): HelperResponse
  json(value: unknown): HelperResponse
  redirect(status: number | string, url?: string): HelperResponse
}

function addResponseHelpers(plain: ServerResponse): void {
  const response = plain as HelperResponse
  response.status = code => {
    response.statusCode = code
    return response
  }
  response.set = (name, value = '') => {
    const all = typeof name === 'string' ? { [name]: value } : name
    for (const [own, text] of Object.entries(all)) response.setHeader(own, text)
    return response
  }
  response.type = type =>
    response.set('content-type', type.includes('/') ? type : builtins.mediaTypeOf(`file.${type}`))
  response.sendStatus = code => response.status(code).end()
  response.json = value => {
    if (!response.hasHeader('content-type')) {
      response.setHeader('content-type', 'application/json; charset=utf-8')
    }
    response.end(JSON.stringify(value))
    return response
  }
  response.send = value => {
    const isUntyped = !response.headersSent && !response.hasHeader('content-type')
    if (typeof value === 'string' && isUntyped) response.type('text/html; charset=utf-8')
    if (typeof value === 'string' || value instanceof Uint8Array) response.end(value)
    else if (value === undefined || value === null) response.end()
    else response.json(value)
    return response
  }
  response.redirect = (status, url) => {
    const [code, to] = typeof status === 'number' ? [status, url ?? '/'] : [307, status]
    response.writeHead(code, { location: to }).end()
    return response
  }
}

type CookieOptions = Omit<CookieInit, 'name' | 'value'>

/** Google's handlers are written for Express. */
function addExpressHelpers(response: HelperResponse): void {
  const cookie = (name: string, value: string, { maxAge, ...options }: CookieOptions = {}) => {
    const age = maxAge === undefined ? {} : { maxAge: Math.floor(maxAge / 1000) }
    const line = builtins.cookieLine({ ...options, ...age, name, value: String(value) })
    return response.appendHeader('set-cookie', line)
  }
  Object.assign(response, {
    header: response.set,
    get: response.getHeader,
    append: response.appendHeader,
    location: (url: string) => response.set('location', url),
    cookie,
    clearCookie: (name: string, given?: CookieOptions) => cookie(name, '', { ...given, maxAge: 0 }),
    async sendFile(path: string, { root = '' } = {}) {
      if (path.split('/').includes('..')) return response.sendStatus(403)
      const content = await readIfFile(join(root, path))
      if (content === undefined) return response.sendStatus(404)
      if (!response.hasHeader('content-type')) response.type(builtins.mediaTypeOf(path))
      return response.end(content)
    },
  })
}

function readIfFile(path: string): Promise<Buffer | undefined> {
  return new Promise((resolve, reject) => {
    readFile(path, (error, content) => {
      if (error === null) resolve(content)
      else if (/^E(?:NOENT|NOTDIR|ISDIR|NAMETOOLONG)$/.test(error.code ?? '')) resolve(undefined)
      else reject(error)
    })
  })
}

/** Adds the request helpers, each computed on first access. */
function addRequestHelpers(request: IncomingMessage): void {
  const lazily = (name: string, make: () => unknown) =>
    Object.defineProperty(request, name, {
      configurable: true,
      enumerable: true,
      get: () => {
        const value = make()
        Object.defineProperty(request, name, { value, writable: true })
        return value
      },
      set: value => Object.defineProperty(request, name, { value, writable: true }),
    })
  lazily('query', () => fieldsOf(request.url?.replace(/^[^?]*/, '')))
  lazily('path', () => request.url?.split('?')[0])
  const header = (name: string) => request.headers[name.toLowerCase()]
  const originalUrl = () => new URL(String(header('fnd-url') ?? `http://${header('host')}`))
  lazily('get', () => header)
  lazily('header', () => header)
  lazily('is', () => (type: string) => {
    const sent = String(header('content-type') ?? '').split(';')[0] ?? ''
    return sent.includes(type.replaceAll('*', '')) && type
  })
  lazily('originalUrl', () => request.url)
  lazily('ip', () => peerOf(request.headers['x-forwarded-for']?.toString()))
  lazily('protocol', () => originalUrl().protocol.slice(0, -1))
  lazily('hostname', () => originalUrl().hostname)
  lazily('cookies', () => {
    return Object.fromEntries(builtins.cookieJar(request.headers.cookie ?? ''))
  })
}

/** A repeated name gets an array of values. */
function fieldsOf(query = ''): Record<string, unknown> {
  const fields = new URLSearchParams(query)
  const all = [...new Set(fields.keys())].map(name => {
    const values = fields.getAll(name)
    return [name, values.length === 1 ? values[0] : values]
  })
  return Object.fromEntries(all)
}

/** Collects the body on its way into the stream, so that the handler can still read it there. */
function peekBody(request: IncomingMessage): Promise<Buffer | 'too-large'> {
  return new Promise((resolve, reject) => {
    const chunks: Uint8Array[] = []
    const push = request.push.bind(request)
    let bytes = 0
    request.push = (chunk: Uint8Array | null) => {
      bytes += chunk?.length ?? 0
      if (bytes > bodyBytesMax()) {
        // The rest is read and dropped, so that the connection can take its next call.
        request.push = push
        request.resume()
        resolve('too-large')
        return true
      }
      if (chunk === null) resolve(Buffer.concat(chunks))
      else chunks.push(chunk)
      push(chunk)
      return true
    }
    request.once('error', reject).read(0)
  })
}

/** A body is `invalid` if it is declared as JSON and is not. */
async function addBody(request: IncomingMessage): Promise<'added' | 'invalid' | 'too-large'> {
  const { 'content-length': length, 'transfer-encoding': coding } = request.headers
  const hasBody = Number(length) > 0 || coding !== undefined
  if (Number(length) > bodyBytesMax()) return 'too-large'
  const rawBody = hasBody ? await peekBody(request) : Buffer.alloc(0)
  if (rawBody === 'too-large') return rawBody
  const type = (request.headers['content-type'] ?? '').toLowerCase()
  try {
    Object.assign(request, { rawBody, body: bodyOf(rawBody, type) })
    return 'added'
  } catch (cause) {
    if (!(cause instanceof SyntaxError)) throw cause
    return 'invalid'
  }
}

function bodyOf(bytes: Buffer, type: string): unknown {
  if (bytes.length === 0) return undefined
  const isJson = /^application\/([\w.-]+\+)?json\b/.test(type)
  const isForm = type.startsWith('application/x-www-form-urlencoded')
  const content = isJson || isForm || type.startsWith('text/') ? textOrBytesOf(bytes, type) : bytes
  if (typeof content === 'string' && isJson) return JSON.parse(content)
  if (isJson) throw new SyntaxError('the body is not text')
  return typeof content === 'string' && isForm ? fieldsOf(content) : content
}
