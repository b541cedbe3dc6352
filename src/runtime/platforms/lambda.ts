/**
 * Calls AWS Lambda handlers. A request reaches them as from an HTTP API or a function URL: events
 * have payload version 2.0, plus those fields of version 1.0 whose names do not conflict.
 */

import type { PassThrough } from 'node:stream'
import { builtins } from '#builtins'
import { strictTextOf } from '../../base/text.ts'
import { queryOf } from '../../http/url.ts'
import type { Call } from '../call.ts'
import { peerOf } from '../caller.ts'
import { encodeResponse, encodeValue } from '../encode.ts'
import { isRequestListener } from '../node.ts'
import { documentIn, finalFailureResponse, queuedCallOf, retryResponse } from '../queued.ts'
import { arnOf, directEventOf, reportsFailure, sqsEventOf, takesSqs } from './lambda-sources.ts'

type Env = Readonly<Record<string, string>>
type Callback = (error: unknown, value?: unknown) => void

export interface LambdaHandler {
  (event: unknown, context: unknown, callback: Callback): unknown
  /** Set by `awslambda.streamifyResponse`. */
  [streams]?: true
}

/** A handler's result when it describes an HTTP response. */
interface LambdaResponse {
  readonly statusCode?: number | string
  readonly headers?: Readonly<Record<string, unknown>>
  readonly multiValueHeaders?: Readonly<Record<string, unknown>>
  readonly cookies?: readonly unknown[]
  readonly body?: string
  readonly isBase64Encoded?: boolean
}

const streams = Symbol('streams')
const prelude = Symbol('prelude')

type Stream = PassThrough & { [prelude]?: LambdaResponse; setContentType?: (type: string) => void }

/** The global with which handlers declare that they stream. */
export const awslambda = {
  streamifyResponse: (handler: LambdaHandler) => Object.assign(handler, { [streams]: true }),
  HttpResponseStream: {
    from(stream: Stream, metadata: LambdaResponse): Stream {
      stream[prelude] = metadata
      return stream
    },
  },
}

/** Whether an export named `handler` is for Lambda, and not `(req, res)`. */
export function isLambdaHandler(call: unknown): call is LambdaHandler {
  return typeof call === 'function' && (streams in call || !isRequestListener(call))
}

/** Whether an export of any other name looks like a Lambda handler. */
export function takesEvent(call: unknown): call is LambdaHandler {
  if (typeof call !== 'function') return false
  const text = builtins.sourceOf(call)
  const buildsResponse = /\bstatusCode[:,]/.test(text) && !text.includes('.listen(')
  return streams in call || /^[^(]*\(_?event\b/.test(text) || buildsResponse
}

export function lambdaCaller(handler: LambdaHandler, env: Env): (call: Call) => Promise<Response> {
  const routes = routesOf(handler)
  const isConsumer = takesSqs(builtins.sourceOf(handler), env)
  return async call => {
    const queued = queuedCallOf(call)
    const isTick = queued?.schedule !== undefined && !call.hasBody
    const isMessage = isConsumer && queued !== undefined && !isTick
    const isHttp = !isMessage && (queued?.isHttp ?? call.isTrigger)
    let event: unknown
    if (isMessage) event = await sqsEventOf(call, queued, env)
    else if (isHttp) event = await eventOf(call.callerRequest(rootUrl, true), routes)
    else event = await directEventOf(call, queued)
    if (event === undefined) return encodeResponse(finalFailureResponse(notText))
    const context = contextOf(call, env)
    if (handler[streams] === true)
      return encodeResponse(await invokeStreaming(handler, event, context))
    const value = await invoke(handler, event, context)
    if (isMessage && reportsFailure(value))
      return encodeResponse(retryResponse('The handler returned batchItemFailures.'))
    const isResponse = /^\d{3}$/.test(String((value as LambdaResponse | undefined)?.statusCode))
    if (isHttp && isResponse) return encodeResponse(responseOf(value as LambdaResponse))
    const headers = new Headers({ 'content-type': 'application/json' })
    return encodeValue(isHttp ? value : asJson(value), 200, headers)
  }
}

const rootUrl = 'http://localhost/'
const notText = 'The body of an SQS message must be text. Encode binary data as Base64.'

/** Serialises what `encodeValue` would not. A JSON document in a string is not quoted again. */
function asJson(value: unknown): unknown {
  if (value === undefined || value === null) return 'null'
  return typeof value === 'string' && !documentIn(value) ? JSON.stringify(value) : value
}

/** The handler's result, from its promise or from the callback of older handlers. */
function invoke(handler: LambdaHandler, event: unknown, context: object): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const callback: Callback = (error, value) => {
      if (error === null || error === undefined) resolve(value)
      else reject(error)
    }
    const finish = {
      done: callback,
      succeed: (value: unknown) => callback(null, value),
      fail: (error: unknown) => callback(error ?? new Error('failed')),
    }
    const value = handler(event, Object.assign(context, finish), callback)
    if (value instanceof Promise) value.then(resolve, reject)
    // An arrow function returns the timer or request from which it is going to call back.
    else if (value === undefined ? !mayCallBack(handler) : !(handler.length > 2 && isHandle(value)))
      resolve(value)
  })
}

/** False if the handler cannot reach a callback, and so is done when it returns. */
function mayCallBack(handler: LambdaHandler): boolean {
  const text = builtins.sourceOf(handler)
  const [, context] = /^[^(]*\([\w$]+, (\w+)\)/.exec(text) ?? []
  if (context !== undefined) return text.split(new RegExp(`\\b${context}\\b`)).length > 2
  return handler.length > 1 || /\.\.\.|\barguments\b|\[native code\]/.test(text)
}

function isHandle(value: unknown): boolean {
  return value instanceof Object && !('then' in value) && value.constructor !== Object
}

const textTypes =
  /^(?:text\/|application\/(?:[\w.-]+\+)?(?:json|javascript|xml|x-www-form-urlencoded))/

type Routes = readonly { readonly key: string; readonly pattern: RegExp }[]

/** The gateway's routes, as far as the handler names them: `case 'GET /items/{id}'`. */
function routesOf(handler: LambdaHandler): Routes {
  const keys =
    builtins
      .sourceOf(handler)
      .match(/(?<=["'`])[A-Z]+ \/(?:[\w./-]|\{[a-z_A-Z]\w*\+?\})*(?=["'`])/g) ?? []
  // Fixed segments sort before parameters, those before greedy ones, and methods before ANY.
  const rank = (key: string) =>
    key
      .replace(/\{\w+\+/, '~')
      .replace(/^ANY/, '~')
      .split(' ')
      .reverse()
      .join(' ')
  const ranked = keys.toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1))
  return ranked.map(key => {
    const source = key
      .replaceAll('.', '\\.')
      .replace(/^ANY/, '\\w+')
      .replace(/\{(\w+)(\+?)\}/g, (_, name, greedy) => `(?<${name}>${greedy ? '.' : '[^/]'}+)`)
    return { key, pattern: new RegExp(`^${source}$`) }
  })
}

/** `given` has the parameters of the trigger's path, as a query string. */
function routeOf(routes: Routes, target: string, given = '') {
  const route = routes.find(({ pattern }) => pattern.test(target))
  const own = Object.entries(route?.pattern.exec(target)?.groups ?? {})
  const pairs = own.map(([name, value]) => `${name}=${value.replace(/[+&]/g, encodeURIComponent)}`)
  const parameters = new URLSearchParams([given, ...pairs].join('&'))
  return {
    routeKey: route?.key ?? '$default',
    ...(parameters.size === 0 ? {} : { pathParameters: Object.fromEntries(parameters) }),
  }
}

async function eventOf(request: Request, routes: Routes): Promise<object> {
  const url = new URL(request.url)
  const headers = Object.fromEntries(request.headers)
  headers['x-forwarded-proto'] ??= url.protocol.slice(0, -1)
  headers['x-forwarded-port'] ??= url.port || (url.protocol === 'https:' ? '443' : '80')
  const { cookie } = headers
  const pairs = [...new Set(url.searchParams.keys())].map(
    name => [name, url.searchParams.getAll(name)] as const,
  )
  const query = Object.fromEntries(pairs.map(([name, values]) => [name, values.join()]))
  const bytes = Buffer.from(await request.arrayBuffer())
  const type = headers['content-type']?.toLowerCase() ?? 'text/plain'
  const isPlain = (headers['content-encoding'] ?? 'identity') === 'identity'
  const text = isPlain && textTypes.test(type) ? strictTextOf(bytes, type) : undefined
  const { method } = request
  const path = url.pathname
  const now = new Date()
  const route = routeOf(routes, `${method} ${path}`, headers['fnd-params'])
  const sourceIp = peerOf(headers['x-forwarded-for']) ?? '127.0.0.1'
  return {
    version: '2.0',
    ...route,
    rawPath: path,
    rawQueryString: queryOf(request.url).slice(1),
    ...(cookie === undefined ? {} : { cookies: cookie.split('; ') }),
    headers,
    ...(url.search === '' ? {} : { queryStringParameters: query }),
    requestContext: {
      accountId: 'anonymous',
      apiId: 'fnd',
      domainName: url.hostname,
      domainPrefix: url.hostname.replace(/\..*/, ''),
      http: {
        method,
        path,
        protocol: 'HTTP/1.1',
        sourceIp,
        userAgent: headers['user-agent'] ?? '',
      },
      requestId: headers['fn-call-id'] ?? '',
      httpMethod: method,
      path,
      identity: { sourceIp },
      routeKey: route.routeKey,
      stage: '$default',
      time: now.toUTCString().replace(/^\w+, (\d+) (\w+) (\d+) (\S+) GMT$/, '$1/$2/$3:$4 +0000'),
      timeEpoch: now.getTime(),
    },
    ...(bytes.length === 0 ? {} : { body: text ?? bytes.toString('base64') }),
    isBase64Encoded: bytes.length > 0 && text === undefined,
    // Fields of version 1.0, used by REST APIs and Netlify.
    httpMethod: method,
    path,
    resource: '/{proxy+}',
    multiValueQueryStringParameters: url.search === '' ? null : Object.fromEntries(pairs),
  }
}

function contextOf({ request: { headers }, traceContext }: Call, env: Env): object {
  const deadlineMs = Date.parse(headers.get('fn-deadline') ?? '')
  const name = env.FN_FN_NAME ?? ''
  return {
    ...(traceContext && { traceContext }),
    functionName: name,
    functionVersion: '$LATEST',
    invokedFunctionArn: arnOf('lambda', `function:${name}`),
    memoryLimitInMB: env.FN_MEMORY ?? '',
    awsRequestId: headers.get('fn-call-id') ?? '',
    logGroupName: `/aws/lambda/${name}`,
    logStreamName: '$LATEST',
    callbackWaitsForEmptyEventLoop: false,
    getRemainingTimeInMillis: () => Math.max(0, deadlineMs - Date.now()),
  }
}

/** On AWS the result travels as JSON, which has no `undefined`. */
function valuesOf(given: unknown): string[] {
  return [given].flat().flatMap(value => (value === undefined || value === null ? [] : `${value}`))
}

function valuesByName(given: LambdaResponse['headers']): Map<string, string[]> {
  const entries = Object.entries(given ?? {}).map(
    ([name, value]) => [name.toLowerCase(), valuesOf(value)] as const,
  )
  return new Map(entries.filter(([, values]) => values.length > 0))
}

function headersOf({ headers, multiValueHeaders, cookies }: LambdaResponse): Headers {
  const merged = valuesByName(headers)
  for (const [name, values] of valuesByName(multiValueHeaders)) {
    // Adapters repeat a header in both fields, whole or joined.
    const repeats = [...values, values.join(), values.join(', ')]
    merged.set(name, [...(merged.get(name) ?? []).filter(one => !repeats.includes(one)), ...values])
  }
  const all = new Headers()
  for (const [name, values] of merged) for (const value of values) all.append(name, value)
  for (const cookie of valuesOf(cookies)) all.append('set-cookie', cookie)
  if (!all.has('content-type')) all.set('content-type', 'text/plain;charset=UTF-8')
  return all
}

function responseOf(result: LambdaResponse): Response {
  const { body = '', isBase64Encoded = false } = result
  if (Object.getPrototypeOf(body ?? '') === Object.prototype) {
    throw new TypeError('body must be a string: use JSON.stringify')
  }
  const statusCode = Number(result.statusCode)
  const hasBody = statusCode !== 204 && statusCode !== 304
  const content = isBase64Encoded ? Buffer.from(body ?? '', 'base64') : body
  return new Response(hasBody ? content : null, { status: statusCode, headers: headersOf(result) })
}

/** The response begins with its first byte; until then the handler may set status and headers. */
async function invokeStreaming(
  handler: LambdaHandler,
  event: unknown,
  context: object,
): Promise<Response> {
  const { PassThrough, Readable } = require('node:stream') as typeof import('node:stream')
  const stream: Stream = new PassThrough()
  let type = 'application/octet-stream'
  stream.setContentType = text => {
    type = text
  }
  const begun = new Promise(resolve => stream.once('readable', resolve).once('end', resolve))
  const call = handler as unknown as (event: unknown, out: Stream, context: object) => unknown
  const done = Promise.resolve(call(event, stream, context))
  done.catch(error => {
    console.error('Error in function:', error)
    stream.destroy(error as Error)
  })
  await Promise.race([begun, done.then(() => begun)])
  const result = stream[prelude] ?? { headers: { 'content-type': type } }
  return new Response(Readable.toWeb(stream) as unknown as ReadableStream, {
    status: Number(result.statusCode ?? 200),
    headers: headersOf(result),
  })
}
