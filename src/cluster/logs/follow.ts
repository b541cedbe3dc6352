/**
 * Follows a function's output on all other nodes. A lost node is reported, retried, and resumed
 * where it stopped; a node that joins is followed too.
 */
import { FndError } from '../../base/errors.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { withStallTimeout } from '../files/stream.ts'
import type { Peers } from '../link/types.ts'
import { linesFrom } from './lines.ts'
import type { NodeLine } from './merge.ts'
import { type LogCursor, logKeepaliveMs } from './serve.ts'

/** Like `LogListener`, but batches from several nodes may be in flight at once. */
export type NodeLineListener = (lines: readonly NodeLine[]) => void | Promise<void>

export interface RemoteLogFollowerDeps {
  readonly nodeId: NodeId
  readonly peers: Pick<Peers, 'download' | 'states'>
  readonly fnId: string
  /** The number of the newest line that the listener has from each node. */
  readonly lastNumbers: ReadonlyMap<NodeId, number>
  readonly listener: NodeLineListener
}

interface FollowedNode {
  readonly node: NodeId
  since: LogCursor
  isBusy: boolean
  isLost: boolean
  retryMs: number
}

const pollMs = 1000
/** A refusal has a cause that does not go away quickly. */
const refusalBackoffMs = 10_000
const stallMs = 5 * logKeepaliveMs

export class RemoteLogFollower {
  readonly #deps: RemoteLogFollowerDeps
  readonly #closing = new AbortController()
  readonly #followed = new Map<NodeId, FollowedNode>()
  readonly #timer: ReturnType<typeof setInterval>
  readonly #startedMs = Date.now()

  constructor(deps: RemoteLogFollowerDeps) {
    this.#deps = deps
    this.#timer = setInterval(() => this.#poll(), pollMs)
    this.#poll()
  }

  close(): void {
    clearInterval(this.#timer)
    this.#closing.abort()
  }

  #poll(): void {
    const states = this.#deps.peers.states()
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
    const { fnId, lastNumbers } = this.#deps
    const after = lastNumbers.get(node)
    const since = { fnId, after: after ?? 0, sinceMs: after === undefined ? this.#startedMs : 0 }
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
    try {
      const { body } = await this.#deps.peers.download(node, 'logs.follow', since)
      const chunks = withStallTimeout(body, stallMs, this.#closing.signal)
      for await (const lines of linesFrom(chunks, since.fnId)) {
        if (followed.isLost) await this.#emitNotice(`node ${node} is reachable again`)
        followed.isLost = false
        const last = lines.at(-1)
        if (last === undefined) continue
        followed.since = { fnId: since.fnId, after: last.number, sinceMs: 0 }
        await this.#emit(lines.map(line => ({ ...line, node })))
      }
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
      const isRefusal = cause.code === 'too-many-followers' || cause.code === 'peer-method-unknown'
      if (isRefusal) followed.retryMs = performance.now() + refusalBackoffMs
      if (isRefusal) return cause.message
    }
    return 'it cannot be reached'
  }

  async #emit(lines: readonly NodeLine[]): Promise<void> {
    if (!this.#closing.signal.aborted) await this.#deps.listener(lines)
  }

  /** Inserts a notice into the output. */
  #emitNotice(text: string): Promise<void> {
    const { fnId, nodeId: node } = this.#deps
    const line = { callId: '', fnId, node, timeMs: Date.now(), number: 0 }
    return this.#emit([{ ...line, stream: 'stderr', text: `----- ${text} -----` }])
  }
}
