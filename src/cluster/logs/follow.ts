/**
 * Follows a function's output on all other nodes. A lost node is reported, retried, and resumed
 * where it stopped; a node that joins is followed too.
 */
import { FndError } from '../../errors.ts'
import type { NodeId } from '../../raft/types.ts'
import { watched } from '../bundles/stream.ts'
import type { Peers } from '../link/types.ts'
import { linesFrom } from './lines.ts'
import type { NodeLine } from './merge.ts'
import { beatMs, type Since } from './serve.ts'

/** As a `LogListener`, but several nodes may each have lines under way. */
export type NodeLineListener = (lines: readonly NodeLine[]) => void | Promise<void>

export interface FollowParts {
  readonly nodeId: NodeId
  readonly peers: Pick<Peers, 'download' | 'states'>
  readonly fnId: string
  /** The newest line that the listener knows of each node that it has heard of. */
  readonly lastNumbers: ReadonlyMap<NodeId, number>
  readonly listener: NodeLineListener
}

interface Followed {
  readonly node: NodeId
  since: Since
  isBusy: boolean
  isLost: boolean
  retryMs: number
}

const lookMs = 1000
/** A node that refuses has a reason that does not go away at once. */
const refusedMs = 10_000
const stallMs = 5 * beatMs

export class Follow {
  readonly #parts: FollowParts
  readonly #closing = new AbortController()
  readonly #followed = new Map<NodeId, Followed>()
  readonly #timer: ReturnType<typeof setInterval>
  readonly #begunMs = Date.now()

  constructor(parts: FollowParts) {
    this.#parts = parts
    this.#timer = setInterval(() => this.#look(), lookMs)
    this.#look()
  }

  close(): void {
    clearInterval(this.#timer)
    this.#closing.abort()
  }

  #look(): void {
    const states = this.#parts.peers.states()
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

  #add(node: NodeId): Followed {
    const { fnId, lastNumbers } = this.#parts
    const after = lastNumbers.get(node)
    const since = { fnId, after: after ?? 0, sinceMs: after === undefined ? this.#begunMs : 0 }
    const followed = { node, since, isBusy: false, isLost: after === undefined, retryMs: 0 }
    this.#followed.set(node, followed)
    return followed
  }

  /** Follows one node until the stream ends. */
  async #follow(followed: Followed, isConnected: boolean): Promise<void> {
    followed.isBusy = true
    const reason = isConnected ? await this.#read(followed) : 'it cannot be reached'
    if (!followed.isLost) {
      followed.isLost = true
      await this.#tell(`what node ${followed.node} prints is missing: ${reason}`)
    }
    followed.isBusy = false
  }

  /** Resolves with the reason for which it ended. */
  async #read(followed: Followed): Promise<string> {
    const { node, since } = followed
    try {
      const { body } = await this.#parts.peers.download(node, 'logs.follow', since)
      const chunks = watched(body, stallMs, this.#closing.signal)
      for await (const lines of linesFrom(chunks, since.fnId)) {
        if (followed.isLost) await this.#tell(`node ${node} answers`)
        followed.isLost = false
        const last = lines.at(-1)
        if (last === undefined) continue
        followed.since = { fnId: since.fnId, after: last.number, sinceMs: 0 }
        await this.#hand(lines.map(line => ({ ...line, node })))
      }
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
      const isRefusal = cause.code === 'too-many-followers' || cause.code === 'peer-method-unknown'
      if (isRefusal) followed.retryMs = performance.now() + refusedMs
      if (isRefusal) return cause.message
    }
    return 'it cannot be reached'
  }

  async #hand(lines: readonly NodeLine[]): Promise<void> {
    if (!this.#closing.signal.aborted) await this.#parts.listener(lines)
  }

  /** Inserts a notice into the output. */
  #tell(what: string): Promise<void> {
    const { fnId, nodeId: node } = this.#parts
    const line = { callId: '', fnId, node, timeMs: Date.now(), number: 0 }
    return this.#hand([{ ...line, stream: 'stderr', text: `----- ${what} -----` }])
  }
}
