/**
 * Follows output on all nodes. A lost node is reported, retried, and resumed where it stopped; a
 * node that joins is followed too.
 */

import { FndError } from '../../base/errors.ts'
import { every } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { type LogFilter, noticeText, sourceOf } from '../local/log-line.ts'
import type { TailStart } from './local.ts'
import type { NodeLine } from './merge.ts'
import { type NodesDeps, tailOf } from './nodes.ts'

/** Like `LogListener`, but batches from several nodes may be in flight at once. */
export type NodeLineListener = (lines: readonly NodeLine[]) => void | Promise<void>

export interface FollowStart {
  readonly filter: LogFilter
  /** For each node, the number up to which the listener has its lines. */
  readonly lastNumbers: ReadonlyMap<NodeId, number>
}

interface FollowedNode {
  readonly node: NodeId
  since: TailStart
  isBusy: boolean
  isLost: boolean
  retryMs: number
}

const pollMs = 1000
/** A refusal has a cause that does not go away quickly. */
const refusalBackoffMs = 10_000

/** A line by which node `node` reports that output is missing. */
export function noticeLine(node: NodeId, { fnId = '' }: LogFilter, text: string): NodeLine {
  const line = { ...sourceOf({ fnId }), callId: '', node, timeMs: Date.now(), number: 0 }
  return { ...line, stream: 'stderr', text: noticeText(text) }
}

export class LogFollower {
  readonly #deps: NodesDeps
  readonly #start: FollowStart
  readonly #listener: NodeLineListener
  readonly #closing = new AbortController()
  readonly #followed = new Map<NodeId, FollowedNode>()
  readonly #timer: Disposable
  readonly #startedMs = Date.now()

  constructor(deps: NodesDeps, start: FollowStart, listener: NodeLineListener) {
    this.#deps = deps
    this.#start = start
    this.#listener = listener
    this.#timer = every(systemClock, 'following logs', pollMs, () => this.#poll())
    this.#poll()
  }

  close(): void {
    this.#timer[Symbol.dispose]()
    this.#closing.abort()
  }

  #poll(): void {
    const states = [{ id: this.#deps.nodeId, isConnected: true }, ...this.#deps.peers.states()]
    const members = new Set(states.map(({ id }) => id))
    for (const node of this.#followed.keys()) if (!members.has(node)) this.#followed.delete(node)
    for (const { id, isConnected } of states) {
      const followed = this.#followed.get(id) ?? this.#add(id)
      // The node may come back upgraded.
      if (!isConnected) followed.retryMs = 0
      const isDue = !followed.isBusy && performance.now() >= followed.retryMs
      if (isDue && (isConnected || !followed.isLost)) void this.#follow(followed, isConnected)
    }
  }

  #add(node: NodeId): FollowedNode {
    const after = this.#start.lastNumbers.get(node)
    const since = { after: after ?? 0, sinceMs: after === undefined ? this.#startedMs : 0 }
    const followed = { node, since, isBusy: false, isLost: after === undefined, retryMs: 0 }
    this.#followed.set(node, followed)
    return followed
  }

  /** Follows one node until the stream ends. */
  async #follow(followed: FollowedNode, isConnected: boolean): Promise<void> {
    followed.isBusy = true
    const reason = isConnected ? await this.#read(followed) : 'it cannot be reached'
    if (!followed.isLost) {
      followed.isLost = true
      await this.#emitNotice(`output of node ${followed.node} is missing: ${reason}`)
    }
    followed.isBusy = false
  }

  /** Resolves with the reason why the stream closed. */
  async #read(followed: FollowedNode): Promise<string> {
    const { node, since } = followed
    const { signal } = this.#closing
    const request = { ...since, filter: this.#start.filter }
    try {
      for await (const lines of tailOf(this.#deps, node, request, signal)) {
        if (signal.aborted) break
        if (followed.isLost) await this.#emitNotice(`node ${node} is reachable again`)
        followed.isLost = false
        const last = lines.at(-1)
        if (last === undefined) continue
        followed.since = { after: last.number, sinceMs: 0 }
        await this.#emit(lines.map(line => ({ ...line, node })))
      }
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
      const isRefusal = cause.code === 'too-many-followers'
      if (isRefusal) followed.retryMs = performance.now() + refusalBackoffMs
      if (isRefusal) return cause.message
    }
    return 'it cannot be reached'
  }

  async #emit(lines: readonly NodeLine[]): Promise<void> {
    if (!this.#closing.signal.aborted) await this.#listener(lines)
  }

  #emitNotice(text: string): Promise<void> {
    return this.#emit([noticeLine(this.#deps.nodeId, this.#start.filter, text)])
  }
}
