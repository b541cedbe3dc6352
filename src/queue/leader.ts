/** Runs one term's `Dispatch`: sends grants, records results, and detects lost nodes. */
import { FndError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import { systemClock } from '../base/time/clock.ts'
import { isLostFor } from '../cluster/lost-nodes.ts'
import type { AttemptEnd } from '../store/queue/commands.ts'
import { callsMax } from '../store/queue/entry.ts'
import type { Queue } from '../store/queue/queue.ts'
import { never } from '../store/queue/rows.ts'
import { Dispatch, type Grant, type Lease, type Placement } from './dispatch.ts'
import { burstAt, nextLimit, unlimited } from './pacing/pace.ts'
import { recordingTogether } from './pacing/paced-results.ts'
import type { AttemptReport, ConsumerPort } from './ports.ts'

export interface QueueLeaderDeps {
  readonly term: number
  readonly queue: Queue
  readonly placement: Placement
  readonly nodes: () => readonly number[]
  readonly consumer: (node: number) => ConsumerPort
  readonly appliedIndex: () => number
  /** The pressure on this node. */
  readonly pressure: () => number | undefined
  readonly record: (ends: readonly AttemptEnd[]) => Promise<unknown>
  readonly sweep: () => Promise<unknown>
  readonly log: Logger
  /** Runs a step, and replaces this leader if that throws. */
  readonly guard: (step: () => void) => void
}

interface Peer {
  /** `unsurveyed` blocks all grants: the node may be running calls for an earlier leader. */
  state: 'unsurveyed' | 'alive' | 'lost'
  isSurveying: boolean
  /** When the first survey without a response was sent. */
  unresponsiveSinceMs: number | undefined
  revoked: readonly Grant[]
  pressure: number | undefined
}

const surveyEveryMs = 1000

export class QueueLeader implements Disposable {
  readonly #deps: QueueLeaderDeps
  readonly #dispatch: Dispatch
  readonly #peers = new Map<number, Peer>()
  readonly #stopListening: () => void
  readonly #recordTogether: QueueLeaderDeps['record']
  #surveyedMs = 0
  #limit = unlimited
  /** Whether the limit has cut the last burst short. */
  #isHeldBack = false
  #isGrantDue = false
  #isCleaningUp = false
  #isDisposed = false

  /** All entries of earlier terms must be applied. */
  constructor(deps: QueueLeaderDeps) {
    const { term, queue, placement, nodes } = deps
    this.#deps = deps
    this.#recordTogether = recordingTogether(systemClock, deps.record)
    this.#dispatch = new Dispatch(term, queue, placement, Date.now())
    this.#stopListening = queue.onChange(({ offered, endedIds, isReset }) =>
      deps.guard(() => {
        // A repair has brought back the calls that were left out as damaged.
        if (isReset) for (const { fnId } of queue.functions()) this.#dispatch.wake(fnId)
        for (const id of endedIds) this.#dispatch.ended(id)
        for (const [fnId, dueMs] of offered) this.#dispatch.wake(fnId, dueMs)
        this.#grantSoon()
      }),
    )
    if (queue.totals.waiting > 0)
      for (const node of nodes()) this.#peerOf(node).state = 'unsurveyed'
    this.#surveyAll()
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true
    this.#stopListening()
    for (const lease of this.#dispatch.leases) this.#dispatch.release(lease, 'returned')
  }

  tick(): void {
    if (performance.now() - this.#surveyedMs >= surveyEveryMs) {
      this.#surveyAll()
      this.#dispatch.rewind()
      if (!this.#isCleaningUp) void this.#cleanUp()
    }
    const pressures = [this.#deps.pressure(), ...this.#peers.values().map(peer => peer.pressure)]
    const known = pressures.filter(pressure => pressure !== undefined)
    this.#limit = nextLimit(this.#limit, known.length === 0 ? undefined : Math.max(...known))
    this.#dispatch.wakeDue(Date.now())
    this.#grantSoon()
  }

  /** How long `tick` has nothing to do, unless the queue or a function changes. */
  get idleMs(): number {
    const { queue } = this.#deps
    if (!queue.isReadable) return 0
    const { waiting, sweepMs } = queue.totals
    const untilSweepMs = sweepMs >= never ? Number.POSITIVE_INFINITY : sweepMs - Date.now()
    const untilSurveyMs = this.#surveyedMs + surveyEveryMs - performance.now()
    // Expired calls are deleted along with a survey. The last survey forgets the peers.
    const isSurveying = waiting > 0 || this.#peers.size > 0
    const untilRoundMs = isSurveying ? untilSurveyMs : Math.max(untilSurveyMs, untilSweepMs)
    return Math.min(untilRoundMs, this.#dispatch.nextWorkMs - Date.now())
  }

  wake(fnId: string): void {
    this.#dispatch.wake(fnId)
  }

  async report(node: number, reports: readonly AttemptReport[]): Promise<void> {
    const ended = new Map<Lease, AttemptEnd>()
    const nowMs = Date.now()
    for (const { grant, end } of reports) {
      const lease = this.#dispatch.claim(node, grant, nowMs)
      if (lease === undefined) continue
      if (end === undefined || lease.isAborted) this.#dispatch.release(lease, 'returned')
      else {
        ended.set(lease, end)
        this.#dispatch.markRecording(lease, grant.waitedMs)
      }
    }
    this.#grantSoon()
    await this.#record(ended)
  }

  async #record(ended: ReadonlyMap<Lease, AttemptEnd>): Promise<void> {
    const record = this.#isHeldBack ? this.#recordTogether : this.#deps.record
    if (ended.size > 0) await record([...ended.values()])
    for (const lease of ended.keys()) this.#dispatch.release(lease, 'recorded')
    this.#grantSoon()
  }

  #grantSoon(): void {
    if (this.#isGrantDue || !this.#dispatch.isReady) return
    for (const peer of this.#peers.values()) if (peer.state === 'unsurveyed') return
    this.#isGrantDue = true
    const { pauseMs, grantsMax } = burstAt(this.#limit)
    if (pauseMs > 0) setTimeout(this.#grant, pauseMs, grantsMax)
    else setImmediate(this.#grant, grantsMax)
  }

  readonly #grant = (max: number): void => {
    this.#isGrantDue = false
    if (this.#isDisposed) return
    this.#deps.guard(() => {
      const granted = this.#dispatch.grant(Date.now(), max)
      this.#isHeldBack = granted.length === max && burstAt(this.#limit).pauseMs > 0
      const byNode = Map.groupBy(granted, lease => lease.node)
      for (const [node, leases] of byNode) void this.#send(node, leases)
      this.#grantSoon()
    })
  }

  async #send(node: number, leases: readonly Lease[]): Promise<void> {
    const { term, consumer, appliedIndex } = this.#deps
    const grants = leases.map(({ id, attempt, token, waitedMs }) => ({
      id,
      attempt,
      token,
      waitedMs,
    }))
    try {
      const { pressure } = await consumer(node).run({ term, index: appliedIndex(), grants })
      if (pressure !== undefined) this.#peerOf(node).pressure = pressure
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      // The next survey shows whether the grants arrived.
      if (error.code === 'peer-outcome-unknown') return
      for (const lease of leases) this.#dispatch.release(lease, 'returned')
      this.#grantSoon()
    }
  }

  #surveyAll(): void {
    const { queue, nodes } = this.#deps
    const byNode = Map.groupBy(this.#dispatch.leases, lease => lease.node)
    // The attempts of cancelled calls may still run, also for an earlier leader.
    const isIdle = queue.totals.waiting === 0 && byNode.size === 0 && this.#surveyedMs > 0
    this.#surveyedMs = performance.now()
    const all = new Set([...nodes(), ...byNode.keys()])
    for (const node of this.#peers.keys()) if (!all.has(node)) this.#peers.delete(node)
    for (const node of all) {
      const peer = this.#peerOf(node)
      if (isIdle) this.#peers.delete(node)
      else if (!peer.isSurveying) void this.#survey(node, peer, byNode.get(node) ?? [])
    }
  }

  /** `leases` were sent before this survey, so a node that does not name one has lost it. */
  async #survey(node: number, peer: Peer, leases: readonly Lease[]): Promise<void> {
    const { term, consumer, log } = this.#deps
    peer.isSurveying = true
    const sentMs = performance.now()
    try {
      const { grants, pressure } = await consumer(node).survey({ term, revoked: peer.revoked })
      if (this.#isDisposed) return
      const tokens = new Set(grants.map(grant => grant.token))
      for (const lease of leases) lease.isLost ||= !tokens.has(lease.token)
      const revoked = grants.filter(
        one => this.#dispatch.claim(node, one, Date.now())?.isAborted ?? true,
      )
      peer.state = 'alive'
      peer.unresponsiveSinceMs = undefined
      peer.revoked = revoked
      peer.pressure = pressure
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      // One survey that timed out may only show that this node itself was paused.
      const sinceMs = peer.unresponsiveSinceMs
      const isLost = sinceMs !== undefined && isLostFor('queue', performance.now() - sinceMs)
      peer.unresponsiveSinceMs ??= sentMs
      peer.pressure = undefined
      if (!isLost) return
      if (peer.state !== 'lost') log.warn({ node }, 'node unresponsive; retrying its queued calls')
      peer.state = 'lost'
      for (const lease of leases) lease.isLost = true
    } finally {
      peer.isSurveying = false
      this.#grantSoon()
    }
  }

  /** Records lost attempts and deletes expired calls. The next run retries what fails. */
  async #cleanUp(): Promise<void> {
    const { queue, sweep, log } = this.#deps
    this.#isCleaningUp = true
    try {
      const lost = this.#dispatch.leases.filter(lease => lease.isLost).slice(0, callsMax)
      await this.#record(new Map(lost.map(lease => [lease, lostEnd(lease, Date.now())])))
      if (queue.totals.sweepMs <= Date.now()) await sweep()
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      log.debug({ reason: error.message }, 'queue cleanup failed')
    } finally {
      this.#isCleaningUp = false
    }
  }

  #peerOf(node: number): Peer {
    const peer = this.#peers.get(node) ?? {
      state: 'alive',
      isSurveying: false,
      unresponsiveSinceMs: undefined,
      revoked: [],
      pressure: undefined,
    }
    this.#peers.set(node, peer)
    return peer
  }
}

function lostEnd({ id, attempt, node, grantedMs }: Lease, nowMs: number): AttemptEnd {
  return {
    id,
    attempt,
    outcome: 'lost',
    dueMs: 0,
    keepMs: 0,
    startedMs: grantedMs,
    endedMs: nowMs,
    nodeId: node,
    status: 0,
    error: 'The node was lost',
    followUps: [],
  }
}
