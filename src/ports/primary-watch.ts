/**
 * Connects this node's clients of one replica group to the group's primary. The members are checked
 * only while the group has clients here.
 */
import { contain } from '../base/faults.ts'
import type { TimerClock } from '../base/time/clock.ts'
import { PacedTimer } from '../base/time/paced-timer.ts'
import { sleep } from '../base/time/wait.ts'
import type { PortState } from './open-ports.ts'
import type { Target } from './peer-streams.ts'
import { type CheckResult, keepsClients, primaryOf } from './primary-choice.ts'
import type { Relay } from './relay.ts'
import type { SocketSide } from './socket-side.ts'

export interface PrimaryWatchDeps {
  readonly clock: TimerClock
  readonly relay: Pick<Relay, 'tryJoin'>
  readonly check: (fnId: string) => Promise<CheckResult>
  readonly stateOf: (target: Target) => Promise<PortState | undefined>
}

class Member {
  readonly fnId: string
  readonly clients = new Set<SocketSide>()
  /** The ports found open since the member's last check, so that busy clients cause few lookups. */
  readonly openPorts = new Set<number>()
  result: CheckResult | undefined
  passedMs = -Infinity
  isBeingChecked = false

  constructor(fnId: string) {
    this.fnId = fnId
  }

  resetClients(): void {
    for (const client of this.clients) if (!client.isClosed) client.reset()
    this.clients.clear()
  }
}

const checkEveryMs = 500
const clientWaitMs = 5000
const retryMs = 25
/**
 * The checks continue this long after the last client, so that a client without a connection pool
 * seldom waits for them.
 */
const lingerMs = 30_000
const operation = 'checking the primary of a replica group'

export class PrimaryWatch implements Disposable {
  readonly #deps: PrimaryWatchDeps
  readonly #timer: PacedTimer
  #members: readonly Member[] = []
  #usedMs = -Infinity

  constructor(deps: PrimaryWatchDeps) {
    this.#deps = deps
    this.#timer = new PacedTimer(deps.clock, operation, { busyMs: checkEveryMs }, () =>
      this.#tick(),
    )
  }

  setMembers(fnIds: readonly string[]): void {
    const before = this.#members
    this.#members = fnIds.map(id => before.find(({ fnId }) => fnId === id) ?? new Member(id))
    for (const member of before) if (!this.#members.includes(member)) member.resetClients()
  }

  connectionsOf(fnId: string): number {
    return this.#members.find(member => member.fnId === fnId)?.clients.size ?? 0
  }

  /** False if no primary has accepted in time, or the client has left. */
  join(client: SocketSide, port: number): Promise<boolean> {
    return this.#retry(async primary => {
      if (client.isClosed) return false
      if (primary !== undefined && (await this.#tryJoin(client, primary, port))) return true
      client.markWaiting()
      return undefined
    })
  }

  /** Whether the primary listens on this port. */
  isOpen(port: number): Promise<boolean> {
    return this.#retry(async primary => {
      if (primary === undefined) return undefined
      if (primary.openPorts.has(port)) return true
      const state = await this.#deps.stateOf({ fnId: primary.fnId, port })
      if (state === undefined || state === 'pending') return undefined
      if (state !== 'closed') primary.openPorts.add(port)
      return state !== 'closed'
    })
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]()
    this.setMembers([])
  }

  async #tryJoin(client: SocketSide, member: Member, port: number): Promise<boolean> {
    if (!(await this.#deps.relay.tryJoin(client, { fnId: member.fnId, port }))) return false
    member.clients.add(client)
    // The member may have stepped down or left the group while the connection was being made.
    this.#resetIfDeposed(member)
    return true
  }

  /** Repeats the attempt until it has a result, for as long as a client may wait. */
  async #retry(attempt: (primary?: Member) => Promise<boolean | undefined>): Promise<boolean> {
    const { clock } = this.#deps
    const startMs = clock.monotonicMs()
    this.#usedMs = startMs
    if (this.#timer.isResting) {
      // The results from before the checks paused are out of date.
      this.#members = this.#members.map(({ fnId }) => new Member(fnId))
      this.#timer.wake()
      this.#tick()
    }
    while (this.#members.length > 0 && clock.monotonicMs() - startMs < clientWaitMs) {
      const result = await attempt(primaryOf(this.#members))
      if (result !== undefined) return result
      await sleep(clock, retryMs)
    }
    return false
  }

  /** Returns whether the checks must go on. */
  #tick(): boolean {
    const nowMs = this.#deps.clock.monotonicMs()
    for (const member of this.#members) {
      if (member.clients.size > 0) this.#usedMs = nowMs
      for (const client of member.clients) if (client.isClosed) member.clients.delete(client)
      if (!member.isBeingChecked) contain({ operation }, () => this.#check(member))
    }
    return nowMs - this.#usedMs < lingerMs
  }

  async #check(member: Member): Promise<void> {
    member.isBeingChecked = true
    try {
      member.result = await this.#deps.check(member.fnId)
    } finally {
      member.isBeingChecked = false
    }
    if (member.result === 'passes') member.passedMs = this.#deps.clock.monotonicMs()
    member.openPorts.clear()
    for (const one of this.#members) this.#resetIfDeposed(one)
  }

  #resetIfDeposed(member: Member): void {
    const members = this.#members
    const nowMs = this.#deps.clock.monotonicMs()
    if (!members.includes(member) || !keepsClients(member, members, nowMs)) member.resetClients()
  }
}
