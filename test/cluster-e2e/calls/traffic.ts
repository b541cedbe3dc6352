/**
 * A steady rate of calls through all nodes that say they are ready, as from a load balancer in
 * front: it asks each for `/readyz`, and gives a call that found no connection to the next one.
 */
import type { Member } from '../member.ts'
import { call, type Reply } from './call.ts'
import type { Target } from './functions.ts'

const lookEveryMs = 100
const lookTimeoutMs = 1000
/** A node that says nothing is left out after so many questions, one that says no at once. */
const silencesMax = 3

export interface Call extends Reply {
  readonly id: string
  readonly fn: string
  /** Address of the node that it was sent to. */
  readonly address: string
  readonly sentMs: number
  readonly endedMs: number
  /** Nodes that refused the connection before. */
  readonly refusals: number
}

export class Traffic {
  readonly calls: Call[] = []
  readonly #members: readonly Member[]
  readonly #targets: readonly Target[]
  readonly #prefix: string
  readonly #token: string
  readonly #ready = new Set<Member>()
  readonly #underWay = new Set<Promise<void>>()
  #watches: Promise<void>[] = []
  #pacer: ReturnType<typeof setInterval> | undefined
  #isOver = false
  #sent = 0
  /** The longest that this process was kept from sending: by then it measures the machine. */
  latenessMs = 0

  /** `members` may grow. */
  constructor(members: readonly Member[], targets: readonly Target[], prefix: string) {
    this.#members = members
    this.#targets = targets
    this.#prefix = prefix
    this.#token = members[0]?.token ?? ''
  }

  /** Calls a second. Lateness of this process does not lower the rate. */
  async start(rate: number): Promise<void> {
    this.#watches = this.#members.map(member => this.#watch(member))
    while (this.#ready.size < this.#members.length) await Bun.sleep(10)
    const startMs = performance.now()
    let lastMs = startMs
    this.#pacer = setInterval(() => {
      const nowMs = performance.now()
      this.latenessMs = Math.max(this.latenessMs, nowMs - lastMs)
      lastMs = nowMs
      const due = Math.floor(((nowMs - startMs) * rate) / 1000)
      while (this.#sent < due) this.#send()
    }, 1)
  }

  /** Resolves when the last call has ended, and what functions wrote before that was read. */
  async stop(): Promise<void> {
    clearInterval(this.#pacer)
    this.#isOver = true
    await Promise.all([...this.#underWay, ...this.#watches])
    await Bun.sleep(100)
  }

  async #watch(member: Member): Promise<void> {
    for (let silences = 0; !this.#isOver; ) {
      const answer = await member.ask('GET', '/readyz', { timeoutMs: lookTimeoutMs })
      silences = answer === undefined ? silences + 1 : 0
      if (answer?.status === 200) this.#ready.add(member)
      else if (answer !== undefined || silences === silencesMax) this.#ready.delete(member)
      await Bun.sleep(lookEveryMs)
    }
  }

  #send(): void {
    this.#sent += 1
    const sending = this.#call(this.#sent).finally(() => this.#underWay.delete(sending))
    this.#underWay.add(sending)
  }

  async #call(number: number): Promise<void> {
    const target = this.#targets[number % this.#targets.length]
    // Where none says that it is ready, silence says little: then all of them are tried.
    const ready = this.#ready.size > 0 ? [...this.#ready] : this.#members
    // Each function comes to each node.
    const first = Math.floor(number / this.#targets.length)
    if (target === undefined) throw new Error('there is nothing to call')
    const id = `${this.#prefix}-${number}`
    for (let refusals = 0; ; refusals += 1) {
      const address = ready[(first + refusals) % ready.length]?.machine.address ?? ''
      const sentMs = performance.now()
      const reply = await call(address, target.path, id, this.#token)
      if (reply.outcome === 'refused' && refusals + 1 < ready.length) continue
      const endedMs = performance.now()
      this.calls.push({ id, fn: target.name, address, sentMs, endedMs, refusals, ...reply })
      return
    }
  }
}
