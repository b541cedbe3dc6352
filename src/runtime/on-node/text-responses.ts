/**
 * Spares a response with a text the stream that Node would make of it, which costs a fifth of a
 * call. It is one of Node's own objects, without a body. The text is kept beside it, and becomes a
 * body only if the function's code reads it.
 */
import { allowsBody } from '../forms/statuses.ts'
import { redirectMembers } from './redirect.ts'

/** The function's code may replace the global. */
const { Response: NodeResponse } = globalThis

interface DeferredBody {
  readonly text: string
  /** A response with the text as its real body, once that has been asked for. */
  real: Response | undefined
}

const bodyKey = Symbol('body')
type TextResponse = Response & { [bodyKey]?: DeferredBody }

function withBody(response: Response, body: DeferredBody): Response {
  return Object.defineProperty(response, bodyKey, { value: body })
}

export function textResponse(text: string, init?: ResponseInit): Response {
  return withBody(new NodeResponse(null, init), { text, real: undefined })
}

/** Undefined if the response has no deferred text, or its body has been used. */
export function unreadTextOf(response: TextResponse): string | undefined {
  const body = response[bodyKey]
  return body?.real === undefined ? body?.text : undefined
}

function typedResponse(text: string, type: string, init: ResponseInit | undefined): Response {
  const response = textResponse(text, init)
  // Node throws its own error for such a status.
  if (!allowsBody(response.status)) return new NodeResponse(text, init)
  const { headers } = response
  if (!headers.has('content-type')) headers.set('content-type', type)
  return response
}

function holderOfBody(response: TextResponse): Response {
  const body = response[bodyKey]
  if (body === undefined) return response
  body.real ??= new NodeResponse(body.text, { headers: response.headers })
  return body.real
}

const readers = ['body', 'bodyUsed', 'arrayBuffer', 'blob', 'bytes', 'formData', 'json', 'text']

function redirectReaders(prototype: Response): void {
  redirectMembers(prototype, readers, holderOfBody)
  const cloneHead = prototype.clone
  prototype.clone = function clone(this: TextResponse): Response {
    const body = this[bodyKey]
    const copy = cloneHead.call(this) as Response
    return body ? withBody(copy, { text: body.text, real: body.real?.clone() as Response }) : copy
  }
}

/** Makes `new Response(text)` and `Response.json` defer their bodies. */
export function deferTextBodies(): void {
  const deferring: typeof Response = new Proxy(NodeResponse, {
    construct: (_, args, target) =>
      target === deferring && typeof args[0] === 'string'
        ? typedResponse(args[0], 'text/plain;charset=UTF-8', args[1])
        : Reflect.construct(NodeResponse, args, target === deferring ? NodeResponse : target),
  })
  NodeResponse.json = new Proxy(NodeResponse.json, {
    apply(json, self, args) {
      const text = JSON.stringify(args[0])
      return text === undefined
        ? Reflect.apply(json, self, args)
        : typedResponse(text, 'application/json', args[1])
    },
  })
  redirectReaders(NodeResponse.prototype)
  NodeResponse.prototype.constructor = deferring
  if (globalThis.Response === NodeResponse) globalThis.Response = deferring
}
