/** Requests to the public API. URLs are relative, so a proxy may add a prefix. */
import { signal } from '@preact/signals'
import { type InputArguments, type RouteTarget, targetOf } from '../../wire/client.ts'
import type { ResultOf, RouteKey } from '../../wire/routes.ts'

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
  if (cause instanceof DOMException && cause.name === 'TimeoutError')
    return new ApiError(0, 'timeout', 'The server has not responded in time.')
  if (!(cause instanceof TypeError || cause instanceof DOMException)) reportError(cause)
  return new ApiError(0, 'unreachable', 'The server does not respond.')
}

/** A request to a route, whose key gives the type of the response. */
export interface ApiRequest<Key extends RouteKey = RouteKey> extends RouteTarget {
  readonly key: Key
  /** A string is sent as it is, and anything else as JSON. */
  readonly body: unknown
}

/** Leaves out the empty values of the query, which come from filters that are not set. */
export function api<Key extends RouteKey>(
  key: Key,
  ...[input]: InputArguments<Key>
): ApiRequest<Key> {
  const query = Object.fromEntries(
    Object.entries(input?.query ?? {}).filter(([, value]) => value !== ''),
  )
  return { key, ...targetOf(key, { ...input, query }), body: input?.body }
}

/** How long the server may take for a request that waits for nothing else. */
export const responseMsMax = 20_000

/** Makes a read local to the node, so that it works without a quorum. */
const local = { 'fnd-consistency': 'local' }

/** Returns the response whatever its status, and rejects with `ApiError` if there is none. */
export async function open(
  { method, path, body }: Omit<ApiRequest, 'key'>,
  signal: AbortSignal,
  headers: Readonly<Record<string, string>> = {},
): Promise<Response> {
  const sent = token.peek()
  const isJson = typeof body === 'object'
  const response = await fetch(`../..${path}`, {
    method,
    signal,
    headers: {
      ...(sent && { authorization: `Bearer ${sent}` }),
      ...(isJson && { 'content-type': 'application/json' }),
      ...headers,
    },
    body: isJson ? JSON.stringify(body) : ((body as string | undefined) ?? null),
    // A proxy in front may have a login of its own.
    credentials: 'same-origin',
    cache: 'no-store',
    redirect: 'error',
  }).catch(cause => Promise.reject(errorOf(cause)))
  if (response.status === 401) {
    const error = await failureOf(response.clone())
    if (sent === token.peek()) rejection.value = error
  }
  return response
}

export async function failureOf(response: Response): Promise<ApiError> {
  const { status } = response
  const { code = '', message } = Object(await response.json().catch(() => undefined))
  return new ApiError(status, code, message ?? `The server responded with ${status}.`)
}

/** Rejects with `ApiError` unless the response is a success. */
export async function send(
  target: ApiRequest,
  signal: AbortSignal,
  headers: Readonly<Record<string, string>> = target.method === 'GET' ? local : {},
): Promise<Response> {
  const response = await open(target, signal, headers)
  if (response.ok) return response
  throw await failureOf(response)
}

export async function resultOf<Key extends RouteKey>(response: Response): Promise<ResultOf<Key>> {
  return (response.status === 204 ? undefined : await response.json()) as ResultOf<Key>
}

/** For signing in and for test requests. A change goes through `Attempt`. */
export async function request<Key extends RouteKey>(
  target: ApiRequest<Key>,
  timeoutMs = responseMsMax,
): Promise<ResultOf<Key>> {
  return resultOf<Key>(await send(target, AbortSignal.timeout(timeoutMs)))
}

export function missingNodesOf(response: Response): number[] {
  return response.headers.get('fnd-missing-nodes')?.split(',').map(Number) ?? []
}
