/** The wire format of a forwarded call and its response: heads in Latin-1. Pure. */
import type { Pin } from '../exec/calls/active-call.ts'
import type { Phases } from '../exec/calls/call.ts'
import type { FnRoute } from '../store/state/state.ts'

export interface CallHead {
  readonly callId: string
  readonly fnId: string
  /** The sender's version of the function: see `stampOf`. */
  readonly stamp: number
  /** Refuse the call rather than evict an instance for it. */
  readonly hasOtherRoom: boolean
  /** Declared length of a streamed body. */
  readonly length: number | undefined
  /** Header lines for the function, including those that identify the caller. */
  readonly headers: string
  readonly pin?: Pin | undefined
  /** Whole milliseconds. */
  readonly earlierWaitMs?: number | undefined
}

/**
 * Grows with each change of the function or its app. All nodes see the same changes in one order,
 * so a node with a lower stamp does not know this version yet.
 */
export function stampOf({ app, fn, rollout }: FnRoute): number {
  // The end of a rollout changes neither time.
  return app.updatedMs + fn.updatedMs - (rollout === undefined ? 0 : 0.5)
}

export function encodeCallHead(head: CallHead): string {
  const { hasOtherRoom, callId, fnId, stamp, length, headers, pin, earlierWaitMs } = head
  const pinned = pin === undefined ? '' : ` ${pin.kind} ${pin.instance}`
  const waited = earlierWaitMs === undefined ? '' : ` ${earlierWaitMs}`
  const start = `${hasOtherRoom ? 1 : 0}${callId}${pinned}\n${fnId}`
  return `${start}\n${stamp}${waited}\n${length ?? ''}\n${headers}`
}

/** Undefined if malformed. */
export function parseCallHead(text: string): CallHead | undefined {
  const first = text.indexOf('\n')
  const second = text.indexOf('\n', first + 1)
  const third = text.indexOf('\n', second + 1)
  const fourth = text.indexOf('\n', third + 1)
  if (first < 2 || fourth === -1) return undefined
  const times = text.slice(second + 1, third)
  const gap = times.indexOf(' ')
  const stamp = Number(gap < 0 ? times : times.slice(0, gap))
  const earlierWaitMs = gap < 0 ? undefined : Number(times.slice(gap + 1))
  const length = third + 1 === fourth ? undefined : Number(text.slice(third + 1, fourth))
  if (!(stamp >= 0 && (length ?? 0) >= 0 && (earlierWaitMs ?? 0) >= 0)) return undefined
  const id = text.slice(1, first)
  const space = id.indexOf(' ')
  return {
    hasOtherRoom: text[0] === '1',
    callId: space < 0 ? id : id.slice(0, space),
    pin: space < 0 ? undefined : parsePin(id.slice(space + 1)),
    fnId: text.slice(first + 1, second),
    stamp,
    earlierWaitMs,
    length,
    headers: text.slice(fourth + 1),
  }
}

function parsePin(text: string): Pin {
  const [kind, instance = ''] = text.split(' ')
  return { kind: kind === 'open' || kind === 'session' ? kind : 'visit', node: 0, instance }
}

export interface CallResponseHead {
  readonly phases: Phases
  /** Free slots of the function on the responding node. */
  readonly free: number
  /** Known length of a streamed body. */
  readonly length: number | undefined
  /** Name and value alternate. */
  readonly headers: readonly string[]
}

/** Caches the encoded headers, which most responses of a function share. */
const texts = new WeakMap<readonly string[], string>()

export function encodeResponseHead({ phases, free, length, headers }: CallResponseHead): string {
  let text = texts.get(headers)
  if (text === undefined) {
    text = headers.join('\n')
    texts.set(headers, text)
  }
  const { queueMs, startMs, runMs } = phases
  const times = `${hundredths(queueMs)} ${hundredths(startMs)} ${hundredths(runMs)}`
  return `${times} ${free} ${length ?? -1}\n${text}`
}

function hundredths(ms: number): number {
  return Math.round(ms * 100)
}

/** Parses response heads. Equal headers yield the same array, which other caches use as a key. */
export class ResponseHeadReader {
  readonly #known = new Map<string, readonly string[]>()

  /** Undefined if malformed. */
  read(text: string): CallResponseHead | undefined {
    const end = text.indexOf('\n')
    const numbers = text.slice(0, end).split(' ').map(Number)
    const [queue = 0, start = 0, run = 0, free = 0, length = -1] = numbers
    if (end === -1 || numbers.length !== 5 || numbers.some(Number.isNaN)) return undefined
    const phases = { queueMs: queue / 100, startMs: start / 100, runMs: run / 100 }
    const known = length < 0 ? undefined : length
    return { phases, free, length: known, headers: this.#headersOf(text.slice(end + 1)) }
  }

  #headersOf(text: string): readonly string[] {
    let headers = this.#known.get(text)
    if (headers === undefined) {
      headers = text === '' ? [] : text.split('\n')
      if (this.#known.size >= headsMax) this.#known.clear()
      this.#known.set(text, headers)
    }
    return headers
  }
}

const headsMax = 1000
