/** The headers of an answer to a call. */
import { FndError } from '../errors.ts'
import type { AnsweredCall } from '../exec/active-call.ts'
import type { Reply } from '../http/exchange.ts'
import { untypedHeader } from '../http/headers.ts'
import { isField } from '../http/wire.ts'

export type HeaderPairs = [string, string][]

/** The headers of every answer to a call: its id, and its phases in milliseconds. */
export function callHeaders(call: AnsweredCall): HeaderPairs {
  return [
    ['Fn-Call-Id', call.id],
    ['Server-Timing', serverTiming(call)],
  ]
}

export function uncalledHeaders(id: string): HeaderPairs {
  return [
    ['Fn-Call-Id', id],
    ['Server-Timing', 'queue;dur=0, start;dur=0, run;dur=0'],
  ]
}

/** The header lines of all answers that pass the same headers of a function on. */
export class AnswerHeaders {
  readonly #lines: string
  /** The function's own `Server-Timing`, which follows fnd's. */
  readonly #timing: string = ''
  readonly #needsType: boolean = true

  /** Throws `FndError` for a field that HTTP cannot carry. */
  constructor(passed: HeaderPairs) {
    const lines: string[] = []
    for (const [name, value] of passed) {
      if (!isField(name, value)) throw new FndError('function-response-invalid')
      const lower = name.toLowerCase()
      if (lower === 'content-type' || lower === untypedHeader) this.#needsType = false
      if (lower === 'server-timing') this.#timing += `, ${value}`
      else if (lower !== untypedHeader) lines.push(name, ': ', value, '\r\n')
    }
    this.#lines = lines.join('')
  }

  of(call: AnsweredCall, { body }: Pick<Reply, 'body'>): string {
    // Without a type, browsers would guess one.
    const isUntyped = this.#needsType && body instanceof Uint8Array && body.length > 0
    const type = isUntyped ? 'content-type: application/octet-stream\r\n' : ''
    const timing = serverTiming(call) + this.#timing
    return `${this.#lines}${type}Fn-Call-Id: ${call.id}\r\nServer-Timing: ${timing}\r\n`
  }
}

function serverTiming(call: AnsweredCall): string {
  const phases = call.phases(call.answeredMs)
  const way = phases.wayMs === undefined ? '' : `, way;dur=${hundredths(phases.wayMs)}`
  const isHot = phases.queueMs === 0 && phases.startMs === 0
  const before = isHot
    ? 'queue;dur=0, start;dur=0, run;dur='
    : `queue;dur=${hundredths(phases.queueMs)}, start;dur=${hundredths(phases.startMs)}, run;dur=`
  return before + hundredths(phases.runMs) + way
}

/** Texts of short durations: printing a fraction costs as much as parsing a header. */
const shortTexts = Array.from({ length: 1000 }, (_, count) => String(count / 100))

function hundredths(ms: number): string {
  const count = Math.round(ms * 100)
  return shortTexts[count] ?? String(count / 100)
}
