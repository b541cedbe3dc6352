/**
 * Lets a handler run on after its caller has left. fnd's own runtime is told of the disconnect, and
 * reports the handler's end. For other code, only the end of its response shows that it is done.
 */
import type { Exchange, Exchanger, ExchangeSink, FnResponse } from '../../http/client/exchange.ts'
import { ExchangeError } from '../../http/client/exchange-error.ts'
import { isEventStream } from '../../http/content.ts'
import { headerOf } from '../../http/headers.ts'
import { withReadAheadOf } from '../../http/read-ahead.ts'
import { endQuery } from '../../http/runtime-protocol.ts'
import type { TriggerRequest } from '../../http/trigger-request.ts'
import { ticketHeader } from '../../runtime/tickets.ts'

const queryRequest: TriggerRequest = {
  method: 'GET',
  url: `http://localhost${endQuery.path}`,
  prefix: undefined,
  parameters: '',
  fields: ['host', 'localhost'],
}

/** Sends an end query. Undefined if the instance has exited. */
export function queryEnd(
  client: Exchanger | null,
  callId: string,
  onExchangeFinished: ExchangeSink['onExchangeFinished'],
): Exchange | undefined {
  if (client === null || client.isClosed) return undefined
  const lines = `fn-call-id: ${callId}\r\n${ticketHeader}: ${endQuery.ticket}\r\n`
  const sink = { onResponse: discardResponse, onExchangeFinished }
  return client.exchangeTrigger?.(lines, queryRequest, { body: null }, sink)
}

/** Such a response never ends, so its server has to see the connection close. */
export function isEndlessStream({ headers }: FnResponse, method = 'GET'): boolean {
  return isEventStream(method, headerOf(headers, 'content-type'))
}

/** Returns the same bytes. If their reader cancels them, the rest is read and dropped. */
export function readToEnd(body: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
  const reader = body.getReader()
  let isCancelled = false
  const source: Bun.UnderlyingSource<Uint8Array> = {
    async pull(controller) {
      const { done, value } = await reader.read()
      if (isCancelled) return
      if (done) controller.close()
      else controller.enqueue(value)
    },
    cancel() {
      isCancelled = true
      void discardRest(reader)
    },
  }
  return withReadAheadOf(body, new ReadableStream(source, { highWaterMark: 0 }))
}

/** Reads a body completely, so that the connection and the instance stay usable. */
export function discardResponse({ body }: FnResponse): void {
  if (body instanceof ReadableStream) void discardRest(body.getReader())
}

async function discardRest(reader: { read(): Promise<{ done: boolean }> }): Promise<void> {
  try {
    while (!(await reader.read()).done);
  } catch (cause) {
    // The exchange failed meanwhile; the runner learns of that through `release`.
    if (!(cause instanceof ExchangeError)) throw cause
  }
}
