/**
 * Calls that may last for ever: WebSockets, and requests to a web service, whose timeout limits
 * only silence. Neither may keep alive an instance that is to stop.
 */

import type { Pool } from '../pool/pool.ts'
import type { ActiveCall, RunningInstance } from './active-call.ts'

export class Streams {
  readonly #pool: Pool<ActiveCall>
  readonly #isRetiring: (running: RunningInstance) => boolean

  /** `isRetiring`: the instance was replaced, or its node stops. */
  constructor(pool: Pool<ActiveCall>, isRetiring: (running: RunningInstance) => boolean) {
    this.#pool = pool
    this.#isRetiring = isRetiring
  }

  /** Tells the pool not to wait for the end of this call. */
  add(call: ActiveCall): void {
    if (call.isStream || call.running === null) return
    call.isStream = true
    this.#pool.countStream(call.running.id, 1)
  }

  /** Extends the deadline while bytes flow, and expires it for a WebSocket that must close. */
  check(call: ActiveCall, nowMs: number): void {
    const { running, exchange, spec } = call
    if (running === null) return
    if (call.webSocket === 'open') {
      if (this.#isEnding(running)) call.limitDuration()
    } else if (call.isOpenEnded && exchange?.takeProgress?.() && !this.#isEnding(running)) {
      call.deadlineMs = Math.max(call.deadlineMs, nowMs + spec.timeoutMs)
      if (nowMs - call.arrivedMs > spec.timeoutMs) this.add(call)
    }
  }

  #isEnding(running: RunningInstance): boolean {
    return this.#isRetiring(running) || running.isUnfit || this.#pool.isSurplus(running.id)
  }
}

/** For a node that stops: ends the WebSockets and event streams that other nodes have forwarded. */
export function endForwardedStreams(calls: readonly ActiveCall[]): void {
  for (const call of calls) {
    if (call.webSocket === 'open') call.limitDuration()
    else call.request.endEventStream?.()
  }
}

/** The clients of WebSockets and of socket.io's long polls reconnect, and so lose no work. */
export function isWorthFinishing({ webSocket, request }: ActiveCall): boolean {
  return webSocket !== 'open' && request.pin?.kind !== 'session'
}
