/**
 * Runs on the leader, and keeps every referenced file on a majority of the voters.
 *
 * Two things could break that: an entry that refers to a file, and a change of the voters. So they
 * exclude each other. A write is proposed only when its files are on a majority of the current
 * voters. A change is proposed only when all files are on a majority of the next voters, and writes
 * with files wait from that check until the change is applied.
 */

import { assert, FndError } from '../../base/errors.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import { resolvesWithin, sleep } from '../../base/time/wait.ts'
import type { ConfChange, CoreStatus, NodeId } from '../../raft/core/types.ts'
import { affectsFiles, type Census, type Obstacle, obstacleTo } from './census.ts'
import type { FileRef } from './kind.ts'
import type { FileReplicator } from './replicator.ts'

export interface FileGateDeps {
  readonly clock: TimerClock
  readonly status: () => CoreStatus
  /** Resolves with false when the entry is not applied locally in time. */
  readonly whenApplied: (index: number, timeoutMs: number) => Promise<boolean>
  readonly replicators: readonly FileReplicator[]
  /** Surveys all members. */
  readonly census: () => Promise<Census>
  /** Surveys these nodes again, as quickly as possible. */
  readonly recheck: (ids: readonly NodeId[]) => Promise<Census>
  /** The longest time for which writes wait while the last files are copied. */
  readonly pauseMsMax?: number
}

export interface GuardedChange {
  readonly change: ConfChange
  /** Nodes whose files are given up: wiped, or removed by force. */
  readonly abandoned: readonly NodeId[]
  /** Resolves when the change is applied locally. */
  readonly propose: () => Promise<void>
}

const applyTimeoutMs = 5000
const pauseMsDefault = 2000
/** A file that a node has lacked for longer than this is a backlog, not a recent write. */
const inTransitMs = 750
const recheckMs = 50
const checksAtOnce = 16

export class FileGate {
  readonly #deps: FileGateDeps
  readonly #writes = new Set<Promise<unknown>>()
  /** Set while writes wait for a change. */
  #pause: Promise<void> | undefined
  #isChanging = false

  constructor(deps: FileGateDeps) {
    this.#deps = deps
  }

  /** Proposes an entry that refers to `files`. Rejects with `FndError`. */
  async write<T>(files: readonly FileRef[], propose: () => Promise<T>): Promise<T> {
    while (this.#pause !== undefined) await this.#pause
    const write = this.#write(files, propose)
    this.#writes.add(write)
    try {
      return await write
    } finally {
      this.#writes.delete(write)
    }
  }

  /** Resolves with the obstacle when the change has to wait. Rejects with `FndError`. */
  async change(guarded: GuardedChange): Promise<Obstacle | undefined> {
    if (this.#isChanging) throw new FndError('cluster-busy')
    this.#isChanging = true
    try {
      if (affectsFiles(this.#deps.status().confState, guarded.change)) {
        return await this.#change(guarded)
      }
      await guarded.propose()
      return undefined
    } finally {
      this.#isChanging = false
    }
  }

  async #write<T>(all: readonly FileRef[], propose: () => Promise<T>): Promise<T> {
    // Thousands of functions may share one bundle.
    const files = [...new Map(all.map(file => [file.kind + file.hash, file])).values()]
    const { term } = await this.#waitForLogApplied()
    for (let at = 0; at < files.length; at += checksAtOnce) {
      await Promise.all(
        files.slice(at, at + checksAtOnce).map(file => this.#ensureOnMajority(file)),
      )
    }
    this.#requireLeader(term)
    return propose()
  }

  /** The node that received the file has replicated it, but perhaps to an earlier set of voters. */
  async #ensureOnMajority({ kind, hash }: FileRef): Promise<void> {
    const replicator = this.#deps.replicators.find(one => one.kind.name === kind)
    assert(replicator !== undefined, 'every kind of file has a replicator')
    if (replicator.kind.isReferenced(hash) || (await replicator.isOnMajority(hash))) return
    try {
      await replicator.fetch(hash)
    } catch (cause) {
      const { mayComeLater, notFound } = replicator.kind
      if (!(cause instanceof FndError)) throw cause
      if (mayComeLater && cause.code === notFound) return
      const detail = `the ${kind} is not on a majority of the voters: ${cause.message}`
      throw new FndError('files-copying', { detail, cause })
    }
    await replicator.replicate(hash)
    // The call may have joined a round that began under other voters.
    if (!(await replicator.isOnMajority(hash))) throw new FndError('cluster-busy')
  }

  async #change({ change, abandoned, propose }: GuardedChange): Promise<Obstacle | undefined> {
    const { clock, census, recheck, pauseMsMax = pauseMsDefault } = this.#deps
    const { term, confState: conf } = await this.#waitForLogApplied()
    const facts = { conf, change, abandoned }
    const first = await census()
    const backlog = obstacleTo({ ...facts, census: first, ageMsMin: inTransitMs })
    // The report counts the files in transit too.
    if (backlog !== undefined) return obstacleTo({ ...facts, census: first })

    // Under steady writes some file is always in transit, so writes pause for the last copies.
    const pause = Promise.withResolvers<void>()
    this.#pause = pause.promise
    try {
      const deadlineMs = clock.monotonicMs() + pauseMsMax
      const writes = Promise.allSettled(this.#writes)
      if (!(await resolvesWithin(clock, writes, pauseMsMax))) throw new FndError('cluster-busy')
      await this.#waitForLogApplied()
      for (;;) {
        const obstacle = obstacleTo({ ...facts, census: await recheck([...first.keys()]) })
        if (obstacle === undefined) break
        if (clock.monotonicMs() >= deadlineMs) return obstacle
        await sleep(clock, recheckMs)
      }
      this.#requireLeader(term)
      await propose()
      return undefined
    } finally {
      this.#pause = undefined
      pause.resolve()
    }
  }

  /**
   * Waits until the whole log is applied. It may end with files and changes of an earlier leader,
   * or with proposals whose outcome was unknown.
   */
  async #waitForLogApplied(): Promise<CoreStatus> {
    const { status, whenApplied } = this.#deps
    const { term, lastIndex } = status()
    this.#requireLeader(term)
    if (!(await whenApplied(lastIndex, applyTimeoutMs))) throw new FndError('no-leader')
    return this.#requireLeader(term)
  }

  #requireLeader(term: number): CoreStatus {
    const status = this.#deps.status()
    if (status.role !== 'leader' || status.term !== term) throw new FndError('no-leader')
    return status
  }
}
