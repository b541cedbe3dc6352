/** Requests to the public API. URLs are relative, so a proxy may add a prefix. */
import { signal } from '@preact/signals'
import { type Params, queryText } from '../lib/route.ts'

export const token = signal<string | undefined>(undefined)
/** Set when the server no longer accepts the token. */
export const rejection = signal<ApiError | undefined>(undefined)

export class ApiError extends Error {
  /** 0 if there was no response. */
  readonly status: number
  readonly code: string

  constructor(status: number, code: string, message: string) {
    super(message)
    this.status = status
    this.code = code
  }
}

export function errorOf(cause: unknown): ApiError {
  if (cause instanceof ApiError) return cause
  if (!(cause instanceof TypeError || cause instanceof DOMException)) reportError(cause)
  return new ApiError(0, 'unreachable', 'The server does not respond.')
}

/** `path` is below `/fnd/v1/`, or begins with `/v2/`. */
export function url(path: string, params: Params = {}): string {
  return (path.startsWith('/') ? `../..${path}` : `../v1/${path}`) + queryText(params)
}

export interface Sending {
  readonly method?: string
  /** A string is sent as it is, and anything else as JSON. */
  readonly body?: unknown
  readonly signal?: AbortSignal
}

/** Reads are local to the node, so that they work without a quorum. Rejects with `ApiError`. */
export async function send(target: string, sending: Sending = {}): Promise<Response> {
  const { method = 'GET', body, signal = null } = sending
  const sent = token.peek()
  const isJson = typeof body === 'object'
  const response = await fetch(target, {
    method,
    signal,
    headers: {
      ...(sent && { authorization: `Bearer ${sent}` }),
      ...(method === 'GET' && { 'fnd-consistency': 'local' }),
      ...(isJson && { 'content-type': 'application/json' }),
    },
    body: isJson ? JSON.stringify(body) : ((body as string | undefined) ?? null),
    // A proxy in front may have a login of its own.
    credentials: 'same-origin',
    cache: 'no-store',
    redirect: 'error',
  }).catch(cause => Promise.reject(errorOf(cause)))
  if (response.ok) return response
  const { status } = response
  const { code = '', message } = Object(await response.json().catch(() => undefined))
  const error = new ApiError(status, code, message ?? `The server responded with ${status}.`)
  if (status === 401 && sent === token.peek()) rejection.value = error
  throw error
}

export async function request<T = unknown>(method: string, target: string, body?: unknown) {
  const response = await send(target, { method, body })
  return (response.status === 204 ? undefined : await response.json()) as T
}

export function missingNodesOf(response: Response): number[] {
  return response.headers.get('fnd-missing-nodes')?.split(',').map(Number) ?? []
}
