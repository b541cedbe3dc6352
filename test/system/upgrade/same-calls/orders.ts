/** Random results for a handler to give. `fixtures/results.js` produces them. */
import type { Choices } from './choices.ts'

export type Field = readonly [name: string, value: string]

export interface Order {
  readonly id: number
  readonly result: string
  readonly status: number
  readonly body: string
  readonly headers: readonly Field[]
  /** Selects the form's other way, such as `cookies.set`, `multiValueHeaders` or `retryAll`. */
  readonly usesHelpers: boolean
}

const statuses = [
  100, 101, 102, 103, 201, 202, 204, 204, 205, 206, 299, 301, 302, 304, 304, 307, 400, 404, 416,
  418, 422, 429, 500, 502, 502, 503, 504, 599,
]

const bodies = `none, empty, text, text, long, json, bytes, buffer, blob, typed blob, form, file,
  file, sliced file, stream, failing stream`.split(/,\s+/)

const values = `value, value, value, value, value, value, value, value, undefined, null, number,
  false, object, object, array, bigint, generator`.split(/,\s+/)

const otherResults = `fetched, fetched, fetched, reused, reused, reused, redirect, network error,
  error, thrown text, thrown response`.split(/,\s+/)

const cookies: readonly Field[] = [
  ['Set-Cookie', 'a=1; Path=/; HttpOnly'],
  ['Set-Cookie', 'b=2; Expires=Wed, 21 Oct 2015 07:28:00 GMT'],
  ['Set-Cookie', 'c='],
]

const fields: readonly Field[] = [
  ['Content-Type', 'text/html'],
  ['Content-Type', 'application/json; charset=UTF-8'],
  ['Content-Type', 'text/event-stream'],
  ['Content-Type', ''],
  ['Content-Length', 'right'],
  ['Content-Length', '3'],
  ['Content-Length', '999999'],
  ['Content-Encoding', 'identity'],
  ['Content-Disposition', 'attachment; filename="a b.txt"'],
  ['Content-Range', 'bytes 0-9/100'],
  ['Accept-Ranges', 'none'],
  ['Date', 'Wed, 21 Oct 2015 07:28:00 GMT'],
  ['Connection', 'close'],
  ['Connection', 'keep-alive'],
  ['Connection', 'x-own, ETag'],
  ['Keep-Alive', 'timeout=77'],
  ['Transfer-Encoding', 'chunked'],
  ['Trailer', 'x-sum'],
  ['Upgrade', 'h2c'],
  ['Proxy-Authenticate', 'Basic'],
  ['Server-Timing', 'db;dur=53'],
  ['Server', 'own'],
  ['Location', '/next?a=b'],
  ['ETag', '"v1"'],
  ['Cache-Control', 'no-store'],
  ['Vary', 'Accept'],
  ['WWW-Authenticate', 'Basic realm="a"'],
  ['X-Own', 'one'],
  ['X-Own', 'two, three'],
  ['x-MiXed_name', 'Value'],
  ['X-Empty', ''],
  ['X-Latin', 'caf\xe9'],
  ['Fn-Call-Id', 'own'],
  ['Fn-Http-Status', '418'],
  ['Fn-Fdk-Version', 'own/1'],
  ['Fn-Fdk-Runtime', 'own/2'],
  ['Fn-Http-H-X-Own', 'prefixed'],
  ['Fn-Http-H-Content-Type', 'text/prefixed'],
  ['Fn-Http-H-Set-Cookie', 'prefixed=1'],
  ['Fnd-Other', 'own'],
]

/** `takesValues` says that the form makes a response of any value, where others fail. */
export function orderFrom(
  choices: Choices,
  id: number,
  { isHandshake = false, takesValues = false },
): Order {
  const isAccepted = isHandshake && choices.chance(0.6)
  const protocol: Field[] = isAccepted ? choices.some([['Sec-WebSocket-Protocol', 'v2']], 1) : []
  const isValue = choices.chance(takesValues ? 0.45 : 0.06)
  const usual = choices.one(isValue ? values : choices.chance(0.75) ? ['response'] : otherResults)
  return {
    id,
    result: isAccepted ? 'socket' : usual,
    status: choices.chance(0.5) ? 200 : choices.one(statuses),
    body: choices.one(bodies),
    headers: [
      ...protocol,
      ...(choices.chance(0.4) ? choices.some(cookies, 3) : []),
      ...choices.some(fields, 3),
    ],
    usesHelpers: choices.chance(0.25),
  }
}
