/** Keeps calls that fnd has recalled from running, and hides tickets from the function. */
import type { IncomingMessage } from 'node:http'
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

export function admits(headers: Headers): boolean {
  const ticket = headers.get(ticketHeader)
  if (!ticket) return true
  headers.delete(ticketHeader)
  return tickets?.take(Number(ticket)) ?? true
}

export function admitsNode(request: Pick<IncomingMessage, 'headers' | 'rawHeaders'>): boolean {
  const { headers, rawHeaders } = request
  const ticket = headers[ticketHeader]
  if (!ticket) return true
  delete headers[ticketHeader]
  // The code may pass these on to another of its servers. `node:http` relies on their number.
  rawHeaders[rawHeaders.indexOf(ticketHeader) + 1] = ''
  return tickets?.take(Number(ticket)) ?? true
}

/** The response to a recalled call. It is never read: fnd has closed the connection. */
export function recalledResponse(): Response {
  return new Response(null, { status: 503 })
}
