/** CORS for the responses that fnd gives in place of a function. */
import type { FndError } from '../base/errors.ts'
import type { HttpRequest } from '../http/server/request.ts'
import type { HeaderPairs } from './response-headers.ts'

export function isPreflight({ method, headers }: HttpRequest): boolean {
  return method === 'OPTIONS' && headers.has('access-control-request-method')
}

/**
 * A preflight has no credentials, so a private function must not run for it. Any origin may go on:
 * the request that follows needs a token, and without `Access-Control-Allow-Credentials` the
 * browser adds nothing of its own to it.
 */
export function privatePreflight({ headers }: HttpRequest): Response {
  const requested = headers.get('access-control-request-headers')
  return new Response(null, {
    status: 204,
    headers: {
      'Access-Control-Allow-Origin': '*',
      'Access-Control-Allow-Methods': headers.get('access-control-request-method') ?? '',
      ...(requested !== null && { 'Access-Control-Allow-Headers': requested }),
      'Access-Control-Max-Age': '600',
    },
  })
}

const readableCodes: readonly FndError['code'][] = [
  'call-key-required',
  'token-invalid',
  'forbidden',
  'rate-limited',
]

/** Lets a page read why its call was refused. Otherwise it would see only a network error. */
export function refusalCorsHeaders({ headers }: HttpRequest, { code }: FndError): HeaderPairs {
  if (!headers.has('origin') || !readableCodes.includes(code)) return []
  return [
    ['Access-Control-Allow-Origin', '*'],
    ['Access-Control-Expose-Headers', 'Retry-After,Fn-Call-Id'],
  ]
}
