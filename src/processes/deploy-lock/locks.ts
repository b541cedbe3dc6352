/**
 * One deploy at a time changes an app. The replicated state says which, so the lock outlives a
 * change of leader. Whether its holder is alive is not stored: a deploy that wants the lock asks
 * the nodes (`uses.ts`), and takes over a lock that none of them knows to be in use.
 */

import { FndError, ignoreOperational } from '../../base/errors.ts'
import { pollUntil } from '../../base/time/wait.ts'
import { joinLists, type PeerEndpoint } from '../../cluster/link/peer-method.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { DeployLock } from '../../store/state/kinds/deploy-locks.ts'
import type { ReleaseControl } from '../types.ts'
import { isAbandoned, judgeLock, type LockFacts, takeoverDelayMs } from './decide.ts'
import { LockUses } from './uses.ts'

export type LockRequest = Omit<DeployLock, 'atMs'>

export interface LockAttempt extends Pick<LockFacts, 'running' | 'missing'> {
  readonly isHeld: boolean
  /** The lock that is in the way, or the abandoned one that was taken over. */
  readonly other: DeployLock | undefined
}

export interface LockCluster extends PeerEndpoint, Pick<ClusterParts, 'clock' | 'state'> {
  readonly readBarrier: Pick<ClusterParts['readBarrier'], 'linearize'>
}

/** The signal fires when the lock is revoked. */
type LockedWork = (lost: AbortSignal) => Promise<void>

/** A request stays open this long, so that a killed client shows at once by its connection. */
export const longPollMs = 5000
const gatherIntervalMs = 250

export class DeployLocks {
  readonly #cluster: LockCluster
  readonly #releases: Pick<ReleaseControl, 'list'>
  readonly #uses: LockUses
  /** By app. A takeover may need longer than a proxy lets one request wait. */
  readonly #abandoned = new Map<string, { readonly id: string; readonly sinceMs: number }>()

  constructor(cluster: LockCluster, releases: Pick<ReleaseControl, 'list'>) {
    this.#cluster = cluster
    this.#releases = releases
    this.#uses = new LockUses(cluster)
  }

  get hasCommands(): boolean {
    return this.#uses.hasCommands()
  }

  /** Gives up after `waitMs`. A request that is repeated at once keeps its place in the queue. */
  async acquire(request: LockRequest, waitMs: number, signal: AbortSignal): Promise<LockAttempt> {
    const { state, clock, readBarrier } = this.#cluster
    const { app, id } = request
    using _ = this.#uses.add(app, { id, kind: 'waiting' }, signal)
    await readBarrier.linearize()
    const deadlineMs = clock.monotonicMs() + waitMs
    let replaced: DeployLock | undefined
    while (!signal.aborted) {
      const stored = state.deployLock(app)
      const facts = await this.#factsOf(app, stored)
      const verdict = judgeLock(id, facts)
      const nowMs = clock.monotonicMs()
      const abandonedMs = this.#abandonedMs(app, isAbandoned(facts) ? stored : undefined)
      const isDue = verdict === 'abandoned' && abandonedMs >= takeoverDelayMs(facts)
      const mayTake = verdict === 'free' || isDue
      const isTaken = mayTake && (await this.#store(request, stored))
      // A former holder may have begun a command just before it lost the lock, so look once more.
      if (verdict === 'own' || (isTaken && stored === undefined)) {
        using _client = this.#uses.add(app, { id, kind: 'client' }, signal)
        return { ...facts, isHeld: true, other: replaced }
      }
      if (isTaken) replaced = stored
      // The short delay of a takeover is not worth a message.
      const mayGiveUp = !isTaken && (verdict === 'busy' || facts.missing.length > 0)
      if (mayGiveUp && nowMs >= deadlineMs)
        return { ...facts, isHeld: false, other: stored?.id === id ? undefined : stored }
      await this.#waitForChange(app, stored?.id, gatherIntervalMs, signal)
    }
    throw new FndError('client-gone')
  }

  /** Shows that the client is alive. This needs no leader, unless the lock seems to be lost. */
  async renew(app: string, id: string, signal: AbortSignal): Promise<void> {
    using _ = this.#uses.add(app, { id, kind: 'client' }, signal)
    if (this.#cluster.state.deployLock(app)?.id !== id) await this.#requireHeld(app, id)
    await this.#waitForChange(app, id, longPollMs, signal)
  }

  /** The row stays beside a running command, so that the next deploy can say whose that is. */
  async release(app: string, id: string): Promise<void> {
    this.#uses.removeClient(app, id)
    if (!this.#uses.hasCommands(app)) await this.revoke(app, id)
  }

  /** The deploy fails at its next change. */
  async revoke(app: string, id: string): Promise<void> {
    await this.#cluster.state.propose({ type: 'deploy-lock.release', app, id })
  }

  /** Keeps the lock held during `run`, even without its client. Rejects if it is lost already. */
  async keepDuring(app: string, id: string, run: LockedWork): Promise<void> {
    using _ = this.#uses.add(app, { id, kind: 'command' })
    await this.#requireHeld(app, id)
    const over = new AbortController()
    void this.#waitForChange(app, id, Infinity, over.signal).then(() => over.abort())
    await run(over.signal).finally(() => over.abort())
  }

  /** Holds the lock during `run`, on behalf of a client that does not take it itself. */
  async holdDuring(
    request: LockRequest,
    { signal, onWait }: { readonly signal: AbortSignal; readonly onWait: () => void },
    run: LockedWork,
  ): Promise<void> {
    const { app, id } = request
    if (!(await this.acquire(request, 2 * gatherIntervalMs, signal)).isHeld) {
      onWait()
      await this.acquire(request, Infinity, signal)
    }
    try {
      await this.keepDuring(app, id, run)
    } finally {
      await this.release(app, id).catch(ignoreOperational)
    }
  }

  /** Keeps a request without a lock from landing between the steps of another deploy. */
  async waitUntilUnlocked(app: string, signal: AbortSignal): Promise<void> {
    for (;;) {
      const stored = this.#cluster.state.deployLock(app)
      // A lock with the other scope may be held for the very client that sends this request.
      if (stored?.scope !== 'deploy') return
      if (!joinLists(await this.#uses.gather(app)).some(({ id }) => id === stored.id)) return
      await this.#waitForChange(app, stored.id, gatherIntervalMs, signal)
      if (signal.aborted) throw new FndError('client-gone')
    }
  }

  /** Resolves with true once the lock could be taken over, or with false if it ends before that. */
  async waitUntilAbandoned({ app, id }: DeployLock, signal: AbortSignal): Promise<boolean> {
    while (!signal.aborted) {
      const stored = this.#cluster.state.deployLock(app)
      if (stored?.id !== id) return false
      const facts = await this.#factsOf(app, stored)
      const abandonedMs = this.#abandonedMs(app, isAbandoned(facts) ? stored : undefined)
      if (abandonedMs >= takeoverDelayMs(facts)) return true
      await this.#waitForChange(app, id, gatherIntervalMs, signal)
    }
    return false
  }

  /** Returns for how long each look from this node has found `lock` abandoned. */
  #abandonedMs(app: string, lock: DeployLock | undefined): number {
    const nowMs = this.#cluster.clock.monotonicMs()
    if (lock === undefined) this.#abandoned.delete(app)
    else if (this.#abandoned.get(app)?.id !== lock.id)
      this.#abandoned.set(app, { id: lock.id, sinceMs: nowMs })
    return nowMs - (this.#abandoned.get(app)?.sinceMs ?? nowMs)
  }

  async #factsOf(app: string, stored: DeployLock | undefined): Promise<LockFacts> {
    const [uses, running] = await Promise.all([this.#uses.gather(app), this.#releases.list(app)])
    return {
      holderId: stored?.id,
      uses: joinLists(uses),
      running: joinLists(running).map(({ fn }) => fn),
      missing: uses.missing,
    }
  }

  async #store(request: LockRequest, former: DeployLock | undefined): Promise<boolean> {
    const { state, clock } = this.#cluster
    const lock = { ...request, atMs: clock.nowMs(), replaces: former?.id }
    return (await state.propose({ type: 'deploy-lock.acquire', ...lock })).ok
  }

  async #requireHeld(app: string, id: string): Promise<void> {
    await this.#cluster.readBarrier.linearize()
    if (this.#cluster.state.deployLock(app)?.id !== id) throw new FndError('deploy-lock-lost')
  }

  async #waitForChange(
    app: string,
    id: string | undefined,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<void> {
    const { state, clock } = this.#cluster
    const isOver = (): boolean => signal.aborted || state.deployLock(app)?.id !== id
    await pollUntil(clock, isOver, { pollMs: 25, timeoutMs })
  }
}
