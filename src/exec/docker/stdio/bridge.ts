/**
 * Translates http-stream calls for containers of the older formats: over stdin and stdout of one
 * persistent container (`hot`), or with a new container for each call (`cold`). The pool sends one
 * call at a time.
 */
import { assert } from '../../../base/errors.ts'
import type {
  Exchange,
  ExchangeLimits,
  Exchanger,
  ExchangeSink,
  OutgoingBody,
} from '../../../http/client/exchange.ts'
import type { Exit, FnSpec } from '../../driver.ts'
import { StdioExchange } from './exchange.ts'
import { PerCallSession } from './per-call.ts'
import { PersistentSession } from './persistent.ts'
import type { OneShot, Stdio } from './protocol.ts'

export type BridgeTarget =
  | { readonly kind: 'hot'; readonly stdio: Stdio; readonly exited?: Promise<Exit> }
  | { readonly kind: 'cold'; readonly oneShot: OneShot }

export class Bridge implements Exchanger {
  /** Resolves, with the reason, when a hot container can take no more calls and must be stopped. */
  readonly broken: Promise<string>
  readonly #session: PersistentSession | PerCallSession
  readonly #limits: ExchangeLimits
  readonly #calls = new Set<StdioExchange>()
  #isGone = false
  isClosed = false

  constructor(spec: FnSpec, limits: ExchangeLimits, target: BridgeTarget) {
    assert((target.kind === 'cold') === (spec.format === 'default'), 'only `default` is cold')
    this.#limits = limits
    this.#session =
      target.kind === 'cold'
        ? new PerCallSession(spec, target.oneShot)
        : new PersistentSession(spec, limits, target.stdio, target.exited)
    this.broken =
      this.#session instanceof PersistentSession
        ? this.#session.broken
        : new Promise(() => undefined)
  }

  exchange(head: string, request: OutgoingBody, sink: ExchangeSink): Exchange {
    const call = new StdioExchange(head, request, sink, this.#limits)
    this.#calls.add(call)
    queueMicrotask(async () => {
      if (this.#isGone) call.abort('refused')
      if (!call.signal.aborted) await this.#session.serve(call)
      this.#calls.delete(call)
    })
    return call
  }

  /** Aborts the calls in progress. The caller must stop the containers. */
  close(): void {
    this.isClosed = true
    for (const call of this.#calls) call.abort('closed')
  }

  /** Call this when the container is gone. Aborts its calls, and stops reading its output. */
  async dispose(): Promise<void> {
    this.#isGone = true
    for (const call of this.#calls) call.abort('closed')
    if (this.#session instanceof PersistentSession) await this.#session.close()
  }
}
