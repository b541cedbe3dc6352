/** Decides which app's expired keys and abandoned rows the executor removes next. */
import { backoffMs } from '../../base/time/backoff.ts'

export interface SweeperPorts {
  appIds(): Iterable<string>
  /** Each removes one slice, and returns whether more may be left; undefined after a bug. */
  sweepAbandoned(): boolean
  sweepApp(appId: string): boolean | undefined
}

const everyMs = 250
const backoffMsMax = 60_000

export class Sweeper {
  /** When `run` is due. */
  dueMs = 0
  readonly #ports: SweeperPorts
  /** The apps that the current round has yet to visit. */
  #unswept: string[] = []
  #hasMore = false
  readonly #backoffs = new Map<string, { readonly failures: number; readonly untilMs: number }>()

  constructor(ports: SweeperPorts) {
    this.#ports = ports
  }

  /** Continues the round, which visits every app, until `isOver`. */
  run(nowMs: number, isOver: () => boolean): void {
    if (this.#unswept.length === 0) {
      this.#unswept = [...this.#ports.appIds()]
      this.#hasMore = this.#ports.sweepAbandoned()
    }
    while (this.#unswept.length > 0 && !isOver()) this.#visit(this.#unswept.pop() ?? '', nowMs)
    this.dueMs = nowMs + (this.#hasMore || this.#unswept.length > 0 ? 1 : everyMs)
  }

  #visit(appId: string, nowMs: number): void {
    const backoff = this.#backoffs.get(appId)
    if (backoff !== undefined && nowMs < backoff.untilMs) return
    const hasMore = this.#ports.sweepApp(appId)
    this.#hasMore ||= hasMore === true
    if (hasMore !== undefined) return void this.#backoffs.delete(appId)
    const failures = (backoff?.failures ?? 0) + 1
    const pauseMs = backoffMs(failures, 2 * everyMs, backoffMsMax)
    this.#backoffs.set(appId, { failures, untilMs: nowMs + pauseMs })
  }
}
