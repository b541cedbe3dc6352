/** Calls AWS Lambda handlers, and turns their results into responses. */

import type { PassThrough } from 'node:stream'
import { builtins } from '#builtins'
import type { Call } from '../call.ts'
import { encodeResponse, encodeValue } from '../forms/encode.ts'
import { isRequestListener } from '../forms/node.ts'
import { allowsBody } from '../forms/statuses.ts'
import { readWholeBody } from '../forms/whole-body.ts'
import { documentIn, finalFailureResponse, queuedCallOf, retryResponse } from '../queued.ts'
import { runningHandlers } from '../stops/running.ts'
import { eventLoopWait, waitForHandler } from '../stops/stopping.ts'
import { httpEventOf, routesOf } from './lambda-http.ts'
import { arnOf, directEventOf, reportsFailure, sqsEventOf, takesSqs } from './lambda-sources.ts'
import { addNetlifyFields, isNetlify } from './netlify.ts'

type Env = Readonly<Record<string, string>>
type Context = Record<string, unknown>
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
  const routes = routesOf(builtins.sourceOf(handler))
  const isConsumer = takesSqs(builtins.sourceOf(handler), env)
  return async call => {
    const queued = queuedCallOf(call)
    const isTick = queued?.schedule !== undefined && !call.hasBody
    const isMessage = isConsumer && queued !== undefined && !isTick && !queued.isVisitors
    const isHttp = !isMessage && (queued?.isHttp ?? call.isTrigger)
    let event: unknown
    if (isMessage) event = await sqsEventOf(call, queued, env)
    else if (isHttp) {
      const bytes = call.hasBody ? Buffer.from(await readWholeBody(call.request)) : noBytes
      event = httpEventOf(call.callerHead(rootUrl), bytes, routes)
    } else event = await directEventOf(call, queued)
    if (event === undefined) return encodeResponse(finalFailureResponse(notText))
    const context = contextOf(call, env)
    if (isHttp && isNetlify()) addNetlifyFields(event as object, context, call.url ?? rootUrl)
    if (handler[streams] === true)
      return encodeResponse(await invokeStreaming(handler, event, context, call))
    const value = await invoke(handler, event, context, call)
    if (isMessage && reportsFailure(value))
      return encodeResponse(retryResponse('The handler returned batchItemFailures.'))
    const isResponse = /^\d{3}$/.test(String((value as LambdaResponse | undefined)?.statusCode))
    if (isHttp && isResponse) return encodeResponse(responseOf(value as LambdaResponse))
    const headers = new Headers({ 'content-type': 'application/json' })
    return encodeValue(isHttp ? value : asJson(value), 200, headers)
  }
}

const noBytes = Buffer.alloc(0)
const rootUrl = 'http://localhost/'
const notText = 'The body of an SQS message must be text. Encode binary data as Base64.'

/** Serialises what `encodeValue` would not. A JSON document in a string is not quoted again. */
function asJson(value: unknown): unknown {
  if (value === undefined || value === null) return 'null'
  return typeof value === 'string' && !documentIn(value) ? JSON.stringify(value) : value
}

/** The handler's result, from its promise or from the callback of older handlers. */
function invoke(
  handler: LambdaHandler,
  event: unknown,
  context: Context,
  call: Call,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const done: Callback = (error, value) => {
      if (error === null || error === undefined) resolve(value)
      else reject(error)
    }
    const callback: Callback = (error, value) => {
      if (context.callbackWaitsForEmptyEventLoop) eventLoopWait.extend(deadlineOf(call))
      done(error, value)
    }
    context.done = done
    context.succeed = resolve
    context.fail = (error: unknown) => reject(error ?? new Error('failed'))
    const value = handler(event, context, callback)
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

function deadlineOf({ request }: Call): number {
  return Date.parse(request.headers.get('fn-deadline') ?? '')
}

function contextOf(call: Call, env: Env): Context {
  const { request, traceContext } = call
  const deadlineMs = deadlineOf(call)
  const name = env.FN_FN_NAME ?? ''
  const context = {
    functionName: name,
    functionVersion: '$LATEST',
    invokedFunctionArn: arnOf('lambda', `function:${name}`),
    memoryLimitInMB: env.FN_MEMORY ?? '',
    awsRequestId: request.headers.get('fn-call-id') ?? '',
    logGroupName: `/aws/lambda/${name}`,
    logStreamName: '$LATEST',
    callbackWaitsForEmptyEventLoop: true,
    getRemainingTimeInMillis: () => Math.max(0, deadlineMs - Date.now()),
  }
  return traceContext === undefined ? context : { traceContext, ...context }
}

/** On AWS the result travels as JSON, which has no `undefined`. */
function valuesOf(given: unknown): string[] {
  if (given === undefined || given === null) return []
  if (!Array.isArray(given)) return [`${given}`]
  return given.flatMap(value => (value === undefined || value === null ? [] : `${value}`))
}

function valuesByName(given: LambdaResponse['headers']): Map<string, string[]> {
  const all = new Map<string, string[]>()
  for (const name of Object.keys(given ?? {})) {
    const values = valuesOf(given?.[name])
    if (values.length > 0) all.set(name.toLowerCase(), values)
  }
  return all
}

function headersOf({ headers, multiValueHeaders, cookies }: LambdaResponse): Headers {
  const merged = valuesByName(headers)
  for (const [name, values] of multiValueHeaders ? valuesByName(multiValueHeaders) : []) {
    // Adapters repeat a header in both fields, whole or joined.
    const repeats = [...values, values.join(), values.join(', ')]
    merged.set(name, [...(merged.get(name) ?? []).filter(one => !repeats.includes(one)), ...values])
  }
  const all = new Headers()
  for (const [name, values] of merged) for (const value of values) all.append(name, value)
  for (const cookie of valuesOf(cookies)) all.append('set-cookie', cookie)
  if (!merged.has('content-type')) all.set('content-type', 'text/plain;charset=UTF-8')
  return all
}

function responseOf(result: LambdaResponse): Response {
  const { body = '', isBase64Encoded = false } = result
  if (Object.getPrototypeOf(body ?? '') === Object.prototype) {
    throw new TypeError('body must be a string: use JSON.stringify')
  }
  const statusCode = Number(result.statusCode)
  const hasBody = allowsBody(statusCode)
  const content = isBase64Encoded ? Buffer.from(body ?? '', 'base64') : body
  return new Response(hasBody ? content : null, { status: statusCode, headers: headersOf(result) })
}

/** The response begins with its first byte; until then the handler may set status and headers. */
async function invokeStreaming(
  handler: LambdaHandler,
  event: unknown,
  context: object,
  call: Call,
): Promise<Response> {
  const { PassThrough } = require('node:stream') as typeof import('node:stream')
  const stream: Stream = new PassThrough()
  // Before the response has begun nothing else listens, and an error would end the process.
  stream.on('error', () => undefined)
  let type = 'application/octet-stream'
  stream.setContentType = text => {
    type = text
  }
  const begun = new Promise(resolve => stream.once('readable', resolve).once('end', resolve))
  const run = handler as unknown as (event: unknown, out: Stream, context: object) => unknown
  const done = Promise.resolve(run(event, stream, context))
  const body = followStream(stream, done, call)
  done.catch(error => {
    console.error('Error in function:', error)
    stream.destroy(error as Error)
  })
  await Promise.race([begun, done.then(() => begun)])
  const result = stream[prelude] ?? { headers: { 'content-type': type } }
  return streamedResponse(body, result)
}

function streamedResponse(body: ReadableStream, result: LambdaResponse): Response {
  const init = { status: Number(result.statusCode ?? 200), headers: headersOf(result) }
  if (allowsBody(init.status)) return new Response(body, init)
  // The handler may wait until its output has been read. Its errors have been logged already.
  body.pipeTo(new WritableStream()).catch(() => undefined)
  return new Response(null, init)
}

/**
 * Returns what the handler writes as the body of a response. As on AWS, the handler does not notice
 * when that loses its reader, and the call lasts until it has both returned and ended its stream.
 */
function followStream(stream: Stream, done: Promise<unknown>, call: Call): ReadableStream {
  const { headers, signal } = call.request
  const closed = new Promise(resolve => stream.once('finish', resolve).once('close', resolve))
  runningHandlers.addUntil(headers.get('fn-call-id') ?? '', Promise.all([done, closed]))
  waitForHandler(done, deadlineOf(call))
  const chunks = stream[Symbol.asyncIterator]()
  const discardRest = async () => {
    // The pause lets other work run beside a handler that writes without end.
    while (!(await chunks.next().catch(() => ({ done: true }))).done)
      await new Promise(setImmediate)
  }
  if (signal.aborted) void discardRest()
  else signal.addEventListener('abort', discardRest)
  const source: Bun.UnderlyingSource<Uint8Array> = {
    async pull(controller) {
      const next = await chunks.next()
      if (next.done === true) controller.close()
      else controller.enqueue(next.value)
    },
    cancel: () => void discardRest(),
  }
  return new ReadableStream(source, { highWaterMark: 0 })
}
