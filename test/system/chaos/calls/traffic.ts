/**
 * Sends calls at a steady rate through all ready nodes, like an external load balancer: it polls
 * each node's `/readyz`, and retries on the next node if a connection is refused.
 */

import { until } from '../../../until.ts'
import type { Member } from '../member.ts'
import { type CallResult, call } from './call.ts'
import type { Target } from './functions.ts'

const pollIntervalMs = 100
const pollTimeoutMs = 1000
/** An unresponsive node is removed after this many polls, a node that is not ready at once. */
const missedPollsMax = 3

export interface Call extends CallResult {
  readonly id: string
  readonly fn: string
  /** Address of the node that it was sent to. */
  readonly address: string
  readonly sentMs: number
  readonly endedMs: number
  /** How many nodes refused the connection first. */
  readonly refusals: number
}

export class Traffic {
  readonly calls: Call[] = []
  readonly #members: readonly Member[]
  readonly #targets: readonly Target[]
  readonly #prefix: string
  readonly #token: string
  readonly #ready = new Set<Member>()
  readonly #inFlight = new Set<Promise<void>>()
  #watches: Promise<void>[] = []
  #pacer: ReturnType<typeof setInterval> | undefined
  #isStopped = false
  #sent = 0
  /** The longest stall of this process. A large value means that the machine is overloaded. */
  latenessMs = 0

  /** `members` may grow. */
  constructor(members: readonly Member[], targets: readonly Target[], prefix: string) {
    this.#members = members
    this.#targets = targets
    this.#prefix = prefix
    this.#token = members[0]?.token ?? ''
  }

  /** `rate` is in calls per second. Stalls of this process do not lower it. */
  async start(rate: number): Promise<void> {
    this.#watches = this.#members.map(member => this.#watch(member))
    await until(() => this.#ready.size >= this.#members.length)
    const startMs = performance.now()
    let lastMs = startMs
    this.#pacer = setInterval(
      () => {
        const nowMs = performance.now()
        this.latenessMs = Math.max(this.latenessMs, nowMs - lastMs)
        lastMs = nowMs
        const due = Math.floor(((nowMs - startMs) * rate) / 1000)
        while (this.#sent < due) this.#send()
      },
      Math.min(1000 / rate / 2, 10),
    )
  }

  /** Resolves when the last call has finished and the functions' reports have been read. */
  async stop(): Promise<void> {
    clearInterval(this.#pacer)
    this.#isStopped = true
    await Promise.all([...this.#inFlight, ...this.#watches])
    await Bun.sleep(100)
  }

  async #watch(member: Member): Promise<void> {
    for (let missedPolls = 0; !this.#isStopped;) {
      const response = await member.request('GET', '/readyz', { timeoutMs: pollTimeoutMs })
      missedPolls = response === undefined ? missedPolls + 1 : 0
      if (response?.status === 200) this.#ready.add(member)
      else if (response !== undefined || missedPolls === missedPollsMax) this.#ready.delete(member)
      await Bun.sleep(pollIntervalMs)
    }
  }

  #send(): void {
    this.#sent += 1
    const sending = this.#call(this.#sent).finally(() => this.#inFlight.delete(sending))
    this.#inFlight.add(sending)
  }

  async #call(number: number): Promise<void> {
    const target = this.#targets[number % this.#targets.length]
    const polled = [...this.#ready]
    // If no node is ready, the polls are probably unreliable, so try all nodes.
    const ready = polled.length > 0 ? polled : this.#members
    // Rotate so that each function is called through each node.
    const first = Math.floor(number / this.#targets.length)
    if (target === undefined) throw new Error('there is nothing to call')
    const id = `${this.#prefix}-${number}`
    for (let refusals = 0; ; refusals += 1) {
      const address = ready[(first + refusals) % ready.length]?.machine.address ?? ''
      const sentMs = performance.now()
      const rawResponse = await call(address, target.path, id, this.#token)
      if (rawResponse.outcome === 'refused' && refusals + 1 < ready.length) continue
      const endedMs = performance.now()
      this.calls.push({ id, fn: target.name, address, sentMs, endedMs, refusals, ...rawResponse })
      return
    }
  }
}
