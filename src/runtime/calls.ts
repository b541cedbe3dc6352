/** Runs the calls of a handler that has no server of its own, and attributes their output. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { admits, recalledResponse } from './admission.ts'
import { Call } from './call.ts'
import { encodeError } from './encode.ts'
import type { HandlerForm, HandlerResult } from './forms.ts'
import { CallOutput } from './output.ts'
import { describeThrown } from './thrown.ts'

export class Calls {
  /** The id of the call that is running. */
  readonly ids = new AsyncLocalStorage<string>()
  readonly output = new CallOutput(this.ids)
  #handle = (_request: Request): HandlerResult =>
    encodeError(400, 'Invalid method', 'This instance is not ready')

  setHandler(form: HandlerForm): void {
    this.#handle = form.kind === 'plain' ? form.handle : request => form.handle(new Call(request))
  }

  /** The response to a request that must not run; undefined for a call. */
  refusalOf(request: Request): Response | undefined {
    return admits(request.headers) ? undefined : recalledResponse()
  }

  /** Never throws or rejects. */
  run(request: Request): HandlerResult {
    const callId = request.headers.get('fn-call-id') ?? ''
    return this.ids.run(callId, this.#runCall, request, callId)
  }

  readonly failure = (error: unknown): Response => {
    console.error('Error in function:', error)
    const message = 'Exception in function, consult logs for details'
    return encodeError(502, message, describeThrown(error))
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
}
