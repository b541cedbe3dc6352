/** Runs the calls of a handler that has no server of its own, and attributes their output. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { ownResponseTo } from './admission.ts'
import { Call } from './call.ts'
import { encodeError, encodeValue } from './forms/encode.ts'
import type { HandlerForm } from './forms/forms.ts'
import { BodyTooLargeError } from './forms/whole-body.ts'
import { CallOutput } from './output.ts'
import { pendingWork } from './stops/pending-work.ts'
import { runningHandlers } from './stops/running.ts'
import { describeThrown } from './thrown.ts'

type HandlerResult = Response | Promise<Response>

export class Calls {
  /** The id of the call that is running. */
  readonly ids = new AsyncLocalStorage<string>()
  readonly output = new CallOutput(this.ids)
  #form: HandlerForm | undefined

  setHandler(form: HandlerForm): void {
    this.#form = form
  }

  /** The response to a request that must not run; undefined for a call. */
  refusalOf(request: Request): HandlerResult | undefined {
    return ownResponseTo(request)
  }

  /** Never throws or rejects. */
  run(request: Request): HandlerResult {
    const callId = request.headers.get('fn-call-id') ?? ''
    pendingWork.noteCall(callId)
    return this.ids.run(callId, this.#runCall, request, callId)
  }

  readonly failure = (error: unknown): Response => {
    if (error instanceof BodyTooLargeError) return encodeValue({ message: error.message }, 413)
    console.error('Error in function:', error)
    const message = 'Exception in function, consult logs for details'
    return encodeError(502, message, describeThrown(error))
  }

  readonly #runCall = (request: Request, callId: string): HandlerResult => {
    const form = this.#form
    if (form === undefined) return encodeError(400, 'Invalid method', 'This instance is not ready')
    try {
      const result = form.kind === 'plain' ? form.handle(request) : form.handle(new Call(request))
      if (!(result instanceof Promise)) return this.#respond(form, callId, result)
      const entry = runningHandlers.add(callId)
      return result.then(
        value => {
          runningHandlers.remove(entry)
          return this.#respond(form, callId, value)
        },
        error => {
          runningHandlers.remove(entry)
          return this.#end(callId, this.failure(error))
        },
      )
    } catch (error) {
      return this.#end(callId, this.failure(error))
    }
  }

  #respond({ encode }: HandlerForm, callId: string, result: unknown): Response {
    try {
      return this.#end(callId, encode === undefined ? (result as Response) : encode(result))
    } catch (error) {
      return this.#end(callId, this.failure(error))
    }
  }

  #end(callId: string, response: Response): Response {
    this.output.end(callId)
    return response
  }
}
