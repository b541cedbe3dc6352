/**
 * Maps errors to responses. An `FndError` gets the status of its code, and any other error is
 * reported as a bug and becomes a masked 500.
 */

import { NotFoundError, ParseError, ValidationError } from 'elysia'
import { FndError, withTrueBounds } from '../base/errors.ts'
import { reportFault, type Unit } from '../base/faults.ts'
import type { IdSource } from '../base/ids/ids.ts'
import { errorResponse } from '../http/error-response.ts'
import type { HttpRequest } from '../http/server/request.ts'
import { pathOf } from '../http/url.ts'
import { v1Refusal } from './auth.ts'
import { wrongTypeError } from './wrong-type.ts'

/** Formats the error for the API that the request addresses. API v1 and fnlb have their own. */
export function errorResponseTo(
  request: HttpRequest,
  error: FndError,
  requestId?: string,
): Response {
  const path = pathOf(request.url)
  const ofFn = /^\/v[12]\//.test(path) ? inFnWords(error) : error
  const worded = path.startsWith('/fnd/') ? inOwnWords(error) : ofFn
  const usual = errorResponse(worded, { requestId })
  const api = /^\/(v1|r|tasks|stats|1\/lb)(?:\/|$)/.exec(path)?.[1]
  if (api === undefined) return usual
  const isV1Refusal = error.code === 'token-invalid' && (api === 'v1' || api === 'tasks')
  const message = isV1Refusal ? v1Refusal : worded.message
  if (api === '1/lb' && usual.status === 401) {
    usual.headers.set('www-authenticate', 'Basic realm="fnd: the token is the password"')
  }
  const body = api === '1/lb' ? { msg: message } : { request_id: requestId, error: { message } }
  return new Response(`${JSON.stringify(body)}\n`, { status: usual.status, headers: usual.headers })
}

/** Fn's clients may compare this message. The `field` of the response still names the cause. */
function inFnWords(error: FndError): FndError {
  const { code, field } = error
  return code === 'invalid-json' && field !== undefined ? new FndError(code, { field }) : error
}

function inOwnWords(error: FndError): FndError {
  const { code, field, fn } = error
  if (!code.endsWith('-range')) return error
  return new FndError(code, {
    message: withTrueBounds(error.message),
    ...(fn && { fn }),
    ...(field && { field }),
  })
}

export interface UnexpectedErrorDeps {
  readonly ids: IdSource
}

/** Returns a function that reports an unexpected error and builds its masked response. */
export function makeUnexpectedErrorHandler(
  deps: UnexpectedErrorDeps,
): (error: unknown, request: HttpRequest, unit?: Unit) => Response {
  return (error, request, unit = { operation: 'request' }) => {
    const requestId = deps.ids.next()
    const details = { requestId, method: request.method, path: pathOf(request.url) }
    return errorResponseTo(request, reportFault(error, { ...unit, details }), requestId)
  }
}

export interface ErrorMapperDeps extends UnexpectedErrorDeps {
  /** Responds to a request that matches no route. */
  readonly noRoute: (request: Request) => Response
}

/** Maps a schema violation. As in Fn, one in a body counts as invalid JSON. */
function invalidRequest(error: ValidationError): FndError {
  if (error.type === 'body' && error.valueError) return wrongTypeError(error.valueError, error)
  const field = error.valueError?.path.slice(1).split('/', 1)[0] ?? ''
  const options = field === '' ? { cause: error } : { cause: error, field }
  // A path parameter with invalid percent-encoding cannot name an object.
  if (error.type === 'params') return new FndError('path-not-found', { cause: error })
  return new FndError(error.type === 'body' ? 'invalid-json' : 'invalid-field', options)
}

export function makeErrorMapper(
  deps: ErrorMapperDeps,
): (error: unknown, request: Request) => Response {
  const unexpected = makeUnexpectedErrorHandler(deps)
  const mapError = (error: unknown, request: Request): Response => {
    if (error instanceof FndError) return errorResponseTo(request, error)
    if (error instanceof NotFoundError) return deps.noRoute(request)
    if (error instanceof ValidationError) return errorResponseTo(request, invalidRequest(error))
    // Elysia wraps what a body parser throws, our own errors included.
    if (error instanceof ParseError && error.cause !== undefined) {
      return mapError(error.cause, request)
    }
    return unexpected(error, request)
  }
  return mapError
}
