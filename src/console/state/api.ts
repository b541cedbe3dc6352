/** Requests to the public API. URLs are relative, so a proxy may add a prefix. */
import { signal } from '@preact/signals'
import { type InputArguments, type RouteTarget, targetOf } from '../../wire/client.ts'
import type { ResultOf, RouteKey } from '../../wire/routes.ts'

export const token = signal<string | undefined>(undefined)
/** Set when the server no longer accepts the token. */
export const rejection = signal<ApiError | undefined>(undefined)
/** Set while an action runs whose user has agreed to the restart of a database. */
export const mayRestartDatabases = signal(false)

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

/** Reads are local to the node, so that they work without a quorum. Rejects with `ApiError`. */
export async function send(
  { method, path, body }: ApiRequest,
  signal: AbortSignal | null = null,
): Promise<Response> {
  const sent = token.peek()
  const isJson = typeof body === 'object'
  const response = await fetch(`../..${path}`, {
    method,
    signal,
    headers: {
      ...(sent && { authorization: `Bearer ${sent}` }),
      ...(method === 'GET' && { 'fnd-consistency': 'local' }),
      ...(method !== 'GET' && !mayRestartDatabases.peek() && { prefer: 'confirm-restarts' }),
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

export async function request<Key extends RouteKey>(
  key: Key,
  ...input: InputArguments<Key>
): Promise<ResultOf<Key>> {
  const response = await send(api(key, ...input))
  return (response.status === 204 ? undefined : await response.json()) as ResultOf<Key>
}

export function missingNodesOf(response: Response): number[] {
  return response.headers.get('fnd-missing-nodes')?.split(',').map(Number) ?? []
}
