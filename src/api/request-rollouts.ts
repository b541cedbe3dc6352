/** The rollouts that one admin request starts. It waits for them unless it prefers not to. */

import { holdConnection } from '../http/server/request.ts'
import type { Fn } from '../model/objects.ts'
import type { RolloutService } from '../rollout/service.ts'
import type { Outcome } from '../store/state/applied.ts'
import type { Command } from '../store/state/commands.ts'
import type { State } from '../store/state/state.ts'
import { prefers } from './access/notices.ts'

export class RequestRollouts {
  readonly #service: RolloutService
  readonly #request: Request
  readonly #fns = new Map<string, Fn>()
  #id: string | undefined
  /** The functions whose rollouts an earlier change has started. */
  readonly #earlier = new Set<string>()
  /** The functions whose state the client should check afterwards. */
  readonly #changed = new Set<string>()
  #state: 'running' | 'done' | 'failed' = 'running'

  constructor(service: RolloutService, request: Request) {
    this.#service = service
    this.#request = request
  }

  async propose(given: Command, state: Pick<State, 'propose'>): Promise<Outcome> {
    const { command, fns, resultIds } = this.#service.plan(given)
    const outcome = await state.propose(command)
    if (!outcome.ok) return outcome
    this.includeInCheck(resultIds)
    if (fns.length > 0) this.#id = command.rollout?.id ?? this.#id
    await this.#follow(fns)
    return outcome
  }

  /** Makes the result of the request depend on these rollouts too, which it has not started. */
  followEarlier(fns: readonly Fn[]): Promise<void> {
    for (const { id } of fns) this.#earlier.add(id)
    return this.#follow(fns)
  }

  /** Makes the request, or else its client, wait for the rollouts of these functions. */
  async #follow(fns: readonly Fn[]): Promise<void> {
    if (fns.length === 0) return
    for (const fn of fns) this.#fns.set(fn.id, fn)
    if (prefers(this.#request, 'respond-async')) return
    holdConnection(this.#request)
    this.#state = await this.#service.waitFor([...this.#fns.keys()], this.#request.signal)
  }

  isFollowing(fnId: string): boolean {
    return this.#fns.has(fnId)
  }

  /** Has the client check the states of those of these functions that are services. */
  includeInCheck(fnIds: readonly string[]): void {
    for (const id of fnIds) if (this.#service.hasState(id)) this.#changed.add(id)
  }

  addHeaders(headers: Headers): void {
    if (this.#changed.size > 0) {
      headers.set('fnd-changed-fns', [...this.#changed].join())
    }
    const [fn, other] = this.#fns.values()
    if (fn === undefined) return
    const owner = other === undefined ? `fns/${fn.id}` : `apps/${fn.appId}`
    headers.set('fnd-rollout', this.#state)
    if (this.#id !== undefined) headers.set('fnd-rollout-id', this.#id)
    if (this.#earlier.size > 0) headers.set('fnd-rollout-earlier-fns', [...this.#earlier].join())
    headers.set('fnd-rollout-path', `/fnd/v1/${owner}/rollouts`)
  }
}
