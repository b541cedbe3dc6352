/**
 * Carries calls of the http-stream contract to containers of the older formats: over stdin and
 * stdout of one container (`hot`), or into a new container each (`cold`). The pool sends one call
 * at a time.
 */
import { assert } from '../../errors.ts'
import type {
  Exchange,
  ExchangeLimits,
  Exchanger,
  ExchangeSink,
  OutgoingBody,
} from '../../http/exchange.ts'
import type { FnSpec } from '../driver.ts'
import { ServedCall } from './served-call.ts'
import type { OneShot, Stdio } from './talk.ts'
import { ColdTalk } from './talk-cold.ts'
import { HotTalk } from './talk-hot.ts'

export type BridgeTarget =
  | { readonly kind: 'hot'; readonly stdio: Stdio }
  | { readonly kind: 'cold'; readonly oneShot: OneShot }

export class Bridge implements Exchanger {
  /** Resolves, with the reason, when a hot container can take no more calls and must be stopped. */
  readonly broken: Promise<string>
  readonly #talk: HotTalk | ColdTalk
  readonly #limits: ExchangeLimits
  readonly #calls = new Set<ServedCall>()
  #isGone = false
  isClosed = false

  constructor(spec: FnSpec, limits: ExchangeLimits, target: BridgeTarget) {
    assert((target.kind === 'cold') === (spec.format === 'default'), 'only `default` is cold')
    this.#limits = limits
    this.#talk =
      target.kind === 'cold'
        ? new ColdTalk(spec, target.oneShot)
        : new HotTalk(spec, limits, target.stdio)
    this.broken = this.#talk instanceof HotTalk ? this.#talk.broken : new Promise(() => undefined)
  }

  exchange(head: string, request: OutgoingBody, sink: ExchangeSink): Exchange {
    const call = new ServedCall(head, request, sink, this.#limits)
    this.#calls.add(call)
    queueMicrotask(async () => {
      if (this.#isGone) call.abort('refused')
      if (!call.gone.aborted) await this.#talk.serve(call)
      this.#calls.delete(call)
    })
    return call
  }

  /** Breaks calls in progress off. Containers are the caller's to stop. */
  close(): void {
    this.isClosed = true
    for (const call of this.#calls) call.abort('closed')
  }

  /** The container is gone: its output is not read any more. */
  async dispose(): Promise<void> {
    this.#isGone = true
    for (const call of this.#calls) call.abort('closed')
    if (this.#talk instanceof HotTalk) await this.#talk.close()
  }
}
