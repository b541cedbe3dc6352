/** Handlers of Node, `(request, response)`, with what Vercel and Next.js add to both. */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'

type Call = (...args: unknown[]) => unknown

function textOf(call: unknown): string {
  return Function.prototype.toString.call(call)
}

/** The names of the first two parameters, as far as they are plain names. */
function parametersOf(call: unknown): readonly (string | undefined)[] {
  const pattern = /^(?:async\s+)?(?:function\b[^(]*|\w+\s*)?\(\s*([\w$]+)\s*,\s*([\w$]+)/
  const [, first, second] = pattern.exec(textOf(call)) ?? []
  return [first, second]
}

/** Whether the second parameter is an answer to write to, and no context. */
export function isRequestListener(call: unknown): call is Call {
  if (typeof call !== 'function') return false
  const [, second] = parametersOf(call)
  if (second === undefined) return false
  if (/^_?(?:res|resp|response|reply|rsp)\d*$/i.test(second)) return true
  const uses = String.raw`\b${second.replaceAll('$', '\\$')}\.(?:end|send|json|status|writeHead)\(`
  return new RegExp(uses).test(textOf(call))
}

/** Whether the handler wants the body read for it, and does not read it itself. */
function wantsBody(call: Call): boolean {
  const text = textOf(call)
  return /\bbody\b/.test(text) && !/\.(?:on|pipe|setEncoding)\(|\bfor await\b/.test(text)
}

export function withHelpers(call: Call): RequestListener {
  const isRead = wantsBody(call)
  return (request, response) => {
    addAnswers(response)
    addParts(request)
    const run = async () => {
      if (isRead) Object.assign(request, { body: await bodyOf(request) })
      const value = await call(request, response)
      // As micro has it: what is returned is the answer, unless there was one.
      if (value !== undefined && !response.headersSent && !response.writableEnded) {
        ;(response as Answering).send(value)
      }
    }
    run().catch(error => {
      console.error('Error in function:', error)
      if (!response.headersSent) response.statusCode = 500
      response.end()
    })
  }
}

interface Answering extends ServerResponse {
  status(code: number): Answering
  send(value: unknown): Answering
  json(value: unknown): Answering
  redirect(status: number | string, url?: string): Answering
}

function addAnswers(plain: ServerResponse): void {
  const response = plain as Answering
  response.status = code => {
    response.statusCode = code
    return response
  }
  response.json = value => {
    if (!response.hasHeader('content-type')) {
      response.setHeader('content-type', 'application/json; charset=utf-8')
    }
    response.end(JSON.stringify(value))
    return response
  }
  response.send = value => {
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

/** Made when they are asked for. */
function addParts(request: IncomingMessage): void {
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
  lazily('query', () => {
    const { searchParams } = new URL(request.url ?? '/', 'http://localhost')
    const all = [...new Set(searchParams.keys())].map(name => {
      const values = searchParams.getAll(name)
      return [name, values.length === 1 ? values[0] : values]
    })
    return Object.fromEntries(all)
  })
  lazily('cookies', () => {
    return Object.fromEntries(new Bun.CookieMap(request.headers.cookie ?? ''))
  })
}

async function bodyOf(request: IncomingMessage): Promise<unknown> {
  const chunks: Uint8Array[] = []
  for await (const chunk of request) chunks.push(chunk as Uint8Array)
  const bytes = Buffer.concat(chunks)
  const type = request.headers['content-type'] ?? ''
  if (bytes.length === 0) return undefined
  if (/^application\/([\w.-]+\+)?json\b/.test(type)) return JSON.parse(bytes.toString())
  if (type.startsWith('application/x-www-form-urlencoded')) {
    return Object.fromEntries(new URLSearchParams(bytes.toString()))
  }
  return type.startsWith('text/') ? bytes.toString() : bytes
}
