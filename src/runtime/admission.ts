/** Keeps recalled calls and end queries from reaching the function, and hides tickets from it. */
import type { IncomingMessage } from 'node:http'
import { endQuery } from '../http/runtime-protocol.ts'
import { runningHandlers } from './stops/running.ts'
import { type Tickets, ticketHeader } from './tickets.ts'

/** The runtime's side of `Tickets`. */
export type RuntimeTickets = Pick<
  Tickets,
  'isChecked' | 'exitsOnSigterm' | 'countBackgroundTask' | 'take'
>

let tickets: RuntimeTickets | undefined

export function useTickets(opened: RuntimeTickets): void {
  tickets = opened
}

/** Undefined where the host refuses shared memory. */
export function sharedTickets(): RuntimeTickets | undefined {
  return tickets
}

/** Notifies fnd that the server which is about to be published checks every call. */
export function announceChecks(): void {
  if (tickets !== undefined) tickets.isChecked = true
}

/** The response to a request that must not reach the function's code; undefined for a call. */
export function ownResponseTo({ headers }: Request): Response | Promise<Response> | undefined {
  const ticket = headers.get(ticketHeader)
  if (!ticket) return undefined
  if (ticket === endQuery.ticket) return answerEndQuery(headers.get('fn-call-id') ?? '')
  headers.delete(ticketHeader)
  // The response to a recalled call is never read: fnd has closed the connection.
  return tickets?.take(Number(ticket)) === false ? new Response(null, { status: 503 }) : undefined
}

async function answerEndQuery(callId: string): Promise<Response> {
  await runningHandlers.waitForEnd(callId)
  return new Response()
}

/** Like `ownResponseTo`, for `node:http`. False if it has dealt with the request itself. */
export function admitsNode(request: IncomingMessage, response: { end(): unknown }): boolean {
  const { headers, rawHeaders } = request
  const ticket = headers[ticketHeader]
  if (!ticket) return true
  if (ticket === endQuery.ticket) {
    void runningHandlers.waitForEnd(String(headers['fn-call-id'])).then(() => response.end())
    return false
  }
  delete headers[ticketHeader]
  // The code may pass these on to another of its servers. `node:http` relies on their number.
  rawHeaders[rawHeaders.indexOf(ticketHeader) + 1] = ''
  if (tickets?.take(Number(ticket)) !== false) return true
  request.socket.destroy()
  return false
}
