/** Runs the calls of a handler that has no server of its own, and attributes their output. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { admits, recalledResponse } from './admission.ts'
import { encodeError } from './contract.ts'
import type { Handle, HandlerResult } from './forms.ts'
import { CallOutput } from './output.ts'
import { describeThrown } from './thrown.ts'

export class Calls {
  /** The id of the call that is running. */
  readonly ids = new AsyncLocalStorage<string>()
  readonly output = new CallOutput(this.ids)
  readonly stamp: { version: string; readonly runtime: string }
  #handle: Handle = () => this.#refuse('This instance is not ready')
  #isPlain = false

  /** `runtime` is a name and a version, such as `node/24.16.0`. */
  constructor(runtime: string) {
    this.stamp = { version: 'fnd', runtime }
  }

  /** A plain handler gets the callers' own requests, and not calls of http-stream. */
  setHandler(handle: Handle, isPlain: boolean): void {
    this.#handle = handle
    this.#isPlain = isPlain
  }

  /** The response to a request that must not run; undefined for a call. */
  refusalOf(request: Request, isHandshake = false): Response | undefined {
    if (!admits(request.headers)) return recalledResponse()
    if (this.#isPlain) return undefined
    const { url } = request
    const isCall = url.slice(url.indexOf('/', 8)) === '/call'
    return isCall && (request.method === 'POST' || isHandshake)
      ? undefined
      : this.#refuse('Bad request')
  }

  /** Never throws or rejects. */
  run(request: Request): HandlerResult {
    const callId = request.headers.get('fn-call-id') ?? ''
    return this.ids.run(callId, this.#runCall, request, callId)
  }

  readonly failure = (error: unknown): Response => {
    console.error('Error in function:', error)
    const message = 'Exception in function, consult logs for details'
    return encodeError(502, message, describeThrown(error), this.stamp)
  }

  readonly #runCall = (request: Request, callId: string): HandlerResult => {
    try {
      const result = this.#handle(request)
      if (result instanceof Response) return this.#end(callId, result)
      return result.then(
        response => this.#end(callId, response),
        error => this.#end(callId, this.failure(error)),
      )
    } catch (error) {
      return this.#end(callId, this.failure(error))
    }
  }

  #end(callId: string, response: Response): Response {
    this.output.end(callId)
    return response
  }

  #refuse(detail: string): Response {
    return encodeError(400, 'Invalid method', detail, this.stamp)
  }
}
