/**
 * Simulates callers that enqueue calls, and the leader, which dispatches them and records their
 * results. Checks the queue's guarantees: no accepted call is missing, no finished call runs again,
 * a call has at most one valid token, no attempt finishes twice, and calls with an order key are
 * enqueued in the order of their arrival, although batches overlap and are sent again.
 */

import type { Limits } from '../../src/config/queue.ts'
import { Batcher } from '../../src/queue/batcher.ts'
import { Dispatch, type Grant, type Lease } from '../../src/queue/dispatch.ts'
import type {
  AttemptEnd,
  ChangeResults,
  EnqueueResult,
  NewCall,
  QueueCommand,
  QueueResult,
} from '../../src/store/queue/commands.ts'
import { encodeEntry } from '../../src/store/queue/entry.ts'
import { shareOf } from '../../src/store/queue/shares.ts'
import type { Cluster } from './cluster.ts'
import type { SimNode } from './node.ts'
import type { Prng } from './prng.ts'

const limits: Limits = { waitingMax: 1e6, bytesMax: 1e9, idempotencyMax: 1e6, doneMax: 1e6 }
const fnIds = ['f', 'g']
const noBytes = new Uint8Array()
const keepMs = 1e12
const callersMax = 2
const limitsOf = (fnId: string) => ({
  runningMax: 5,
  startIntervalMs: fnId === 'g' ? 2 : undefined,
})
const placement = { limitsOf, place: () => 1, leased() {}, released() {} }

interface Arrival {
  readonly call: NewCall
  readonly done: () => void
}

export class QueueLoad {
  isOver = false
  readonly #cluster: Cluster
  readonly #prng: Prng
  /** Ids that were returned to callers. */
  readonly #accepted = new Set<string>()
  /** Ids of calls whose result was acknowledged. */
  readonly #ended = new Set<string>()
  /** Ids of the calls that a move was proposed for, and which may therefore run again. */
  readonly #moved = new Set<string>()
  /** Attempts whose result was accepted, by call and number. */
  readonly #attempts = new Set<string>()
  /** The call id that was returned for each idempotency key. */
  readonly #byKey = new Map<string, string>()
  /** Results that are reported again much later, as by a node that was cut off. */
  readonly #late: AttemptEnd[] = []
  /** The real dispatcher's leases, by term. */
  readonly #dispatches = new Map<number, Dispatch>()
  #held: Grant[] = []
  #count = 0
  readonly #batcher: Batcher<Arrival>
  #batchesInFlight = 0
  /** Ids of the calls with an order key, as they arrived. */
  readonly #ordered: string[] = []

  constructor(cluster: Cluster) {
    this.#cluster = cluster
    this.#prng = cluster.world.prng.fork()
    this.#batcher = new Batcher<Arrival>({
      clock: { soon: run => void cluster.world.after(0, run) },
      send: (batch, done) => this.#send(batch, done),
      bytesOf: () => 0,
      keyOf: ({ call }) => call.orderKey,
    })
    // These entries are large, and a follower that accepts one at a time must keep up.
    const thinkMs = Math.max(cluster.options.load.thinkMs, cluster.electionMs / 4)
    for (let count = 0; count < callersMax; count++) this.#every(thinkMs, done => this.#keep(done))
    this.#every(thinkMs, done => this.#dispatchDue(done))
  }

  /** Runs requests in sequence; one without a response times out. */
  #every(meanMs: number, run: (done: () => void) => void): void {
    const { world, options } = this.#cluster
    world.after(this.#prng.exponential(meanMs), () => {
      if (this.isOver) return
      let isDone = false
      const done = () => {
        if (!isDone) this.#every(meanMs, run)
        isDone = true
      }
      run(done)
      world.after(options.load.timeoutMs, done)
    })
  }

  // Callers.

  #keep(done: () => void): void {
    const calls = Array.from({ length: this.#prng.pick([1, 1, 3]) }, () => this.#newCall())
    for (const call of calls) {
      if (call.orderKey !== '') this.#ordered.push(call.id)
      this.#batcher.add({ call, done })
    }
  }

  /** Like the intake, it repeats a batch whose outcome is unknown. */
  #send(batch: readonly Arrival[], done: () => void): void {
    const { world, options } = this.#cluster
    const calls = batch.map(({ call }) => call)
    let isDone = false
    const onResult = (result: QueueResult) => {
      const { ok, calls: kept = [] } = result as EnqueueResult & { calls?: [] }
      if (!ok) world.fail('a call was refused although there is room')
      for (const [at, { id }] of kept.entries()) this.#onAccepted(calls[at] as NewCall, id)
      if (isDone) return
      isDone = true
      this.#batchesInFlight -= 1
      for (const arrival of batch) arrival.done()
      done()
    }
    const attempt = () => {
      if (isDone || this.isOver) return
      this.#propose({ type: 'keep', atMs: this.#nowMs(), limits, calls }, onResult)
      world.after(options.load.timeoutMs, attempt)
    }
    this.#batchesInFlight += 1
    if (this.#batchesInFlight > 1) world.count('branch: batches of calls overlap')
    attempt()
  }

  #onAccepted({ idempotency }: NewCall, id: string): void {
    this.#accepted.add(id)
    if (idempotency === undefined) return
    const { world } = this.#cluster
    const other = this.#byKey.get(idempotency.key)
    this.#byKey.set(idempotency.key, id)
    if (other === undefined) return
    world.count('branch: call given again under its idempotency key')
    if (other !== id) world.fail(`key ${idempotency.key} is ${other} and ${id}`)
  }

  #newCall(): NewCall {
    this.#count += 1
    const key = `k${this.#prng.below(this.#count)}`
    const call = {
      id: `c${this.#count}`,
      fnId: this.#prng.pick(fnIds) ?? 'f',
      dueMs: this.#prng.chance(0.2) ? this.#nowMs() + this.#prng.below(1000) : 0,
      orderKey: this.#prng.chance(0.3) ? 'x' : '',
      idempotency: this.#prng.chance(0.3) ? { key, request: 'r' } : undefined,
      request: { head: noBytes, body: noBytes },
      waitingMax: 1e6,
    }
    // The order of a key holds only among visitors, or among the others.
    const isVisitor = call.orderKey === '' ? this.#count % 2 === 0 : call.fnId === fnIds[0]
    return { ...call, share: shareOf(isVisitor ? 'visitor' : 'trusted', 'app') }
  }

  // The leader.

  /** Dispatches only after a round that confirms the leadership. */
  #dispatchDue(done: () => void): void {
    const { world, leader } = this.#cluster
    const process = leader?.process
    process?.dispatch(() => {
      const ended = new Set(this.#ended)
      leader?.member?.read(isConfirmed => {
        if (process.isOver || !isConfirmed) return
        const dispatch = this.#dispatchOf(leader)
        if (dispatch === undefined) return
        for (const fnId of fnIds) dispatch.wake(fnId)
        dispatch.rewind()
        for (const lease of dispatch.grant(this.#nowMs(), 10)) {
          if (ended.has(lease.id)) world.fail(`call ${lease.id} ended and is given out again`)
          this.#held.push(lease)
        }
        this.#report(dispatch, done)
      })
    })
  }

  /** A new leader learns of some earlier grants; the nodes with the others are unreachable. */
  #dispatchOf({ member, queue }: SimNode): Dispatch | undefined {
    if (member?.role !== 'leader' || queue === undefined) return undefined
    const { term } = member.status()
    let dispatch = this.#dispatches.get(term)
    if (dispatch === undefined) {
      dispatch = new Dispatch(term, queue.queue, placement)
      this.#dispatches.set(term, dispatch)
      for (const grant of this.#held) if (this.#prng.chance(0.5)) dispatch.claim(1, grant, 0)
    }
    return dispatch
  }

  /** Workers report all grants that they hold, including void ones. Some are revoked. */
  #report(dispatch: Dispatch, done: () => void): void {
    const { world } = this.#cluster
    const valid = this.#held.flatMap(grant => dispatch.claim(1, grant, 0) ?? [])
    if (valid.length < this.#held.length) world.count('queue: token refused')
    if (new Set(valid.map(({ id }) => id)).size < valid.length)
      world.fail('a call has two valid tokens')
    this.#held = this.#held.filter(
      ({ token }) => valid.some(lease => lease.token === token) || this.#prng.chance(0.5),
    )
    if (valid.length > 1 && this.#prng.chance(0.2))
      dispatch.release(valid.pop() as Lease, 'returned')
    const ends = valid.map(({ id, attempt }) => this.#endOf(id, attempt))
    this.#late.push(...ends)
    if (this.#prng.chance(0.3)) ends.push(...this.#late.splice(0, 3))
    if (ends.length === 0) return
    this.#end(ends, () => {
      for (const lease of valid) dispatch.release(lease, 'recorded')
      done()
    })
  }

  #endOf(id: string, attempt: number): AttemptEnd {
    const outcome = this.#prng.pick(['done', 'done', 'failed', 'retry'] as const)
    const times = { dueMs: this.#nowMs(), keepMs, startedMs: 0, endedMs: 0 }
    return { id, attempt, outcome, ...times, nodeId: 1, status: 200, error: '', followUps: [] }
  }

  #end(ends: readonly AttemptEnd[], done: () => void): void {
    const { world } = this.#cluster
    this.#propose({ type: 'end', atMs: this.#nowMs(), limits, ends }, result => {
      for (const [at, { id, attempt, outcome }] of ends.entries()) {
        const actual = (result as ChangeResults)[at]
        world.count(`queue: end ${actual}`)
        if (actual === 'unknown') world.fail(`call ${id} is missing`)
        if (actual !== 'ok') continue
        const name = `${id}/${attempt}`
        if (this.#attempts.has(name)) world.fail(`attempt ${attempt} of call ${id} ended twice`)
        this.#attempts.add(name)
        if (outcome === 'failed' && this.#prng.chance(0.3)) this.#move(id)
        if (outcome !== 'retry' && !this.#moved.has(id)) this.#ended.add(id)
      }
      done()
    })
  }

  #move(id: string): void {
    const { world } = this.#cluster
    const fnId = this.#prng.pick(fnIds) ?? 'f'
    this.#moved.add(id)
    this.#propose({ type: 'move', atMs: this.#nowMs(), limits, fnId, ids: [id] }, result => {
      const [actual] = result as ChangeResults
      world.count(`queue: move ${actual}`)
      if (actual === 'unknown') world.fail(`call ${id} is missing`)
    })
  }

  /** The time on the leader's clock. */
  #nowMs(): number {
    return Math.floor(this.#cluster.leader?.clock.monotonicMs() ?? 0)
  }

  #propose(command: QueueCommand, done: (result: QueueResult) => void): void {
    const { leader } = this.#cluster
    const process = leader?.process
    process?.dispatch(() =>
      leader?.member?.propose(encodeEntry(command), (_error, applied) => {
        if (!process.isOver && applied !== undefined) done(applied.result as QueueResult)
      }),
    )
  }

  // Final checks.

  verify(nodes: readonly SimNode[]): void {
    const { world } = this.#cluster
    const [first] = nodes
    let lastSeq = 0
    for (const id of this.#ordered) {
      const seq = first?.queue?.queue.call(id)?.seq
      if (seq === undefined || this.#moved.has(id)) continue
      if (seq < lastSeq) world.fail(`call ${id} overtook an earlier call with its key`)
      lastSeq = seq
    }
    for (const { id: nodeId, queue } of nodes) {
      if (queue?.db.hash !== first?.queue?.db.hash) {
        world.fail(`node ${nodeId} ends with another queue than node ${first?.id}`)
      }
      for (const id of this.#accepted) {
        const state = queue?.queue.call(id)?.state
        if (state === undefined) world.fail(`call ${id} was accepted and is missing`)
        const isOver = state !== 'waiting' && state !== 'held'
        if (this.#ended.has(id) && !isOver) world.fail(`call ${id} ended and is to run again`)
      }
    }
  }
}
