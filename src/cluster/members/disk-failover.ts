/**
 * Moves leadership away from a node whose disk is full. The leader's disk decides whether the whole
 * cluster accepts changes, while a follower with a full disk only falls behind.
 */

import { FndError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import * as is from '../../base/shape.ts'
import { alignedDelayMs } from '../../base/time/clock.ts'
import type { Node } from '../../model/objects.ts'
import type { CoreStatus, NodeId } from '../../raft/core/types.ts'
import { inHead, nothing } from '../link/formats.ts'
import { PeerMethod } from '../link/peer-method.ts'
import type { PeerHandlers, Peers } from '../link/types.ts'

export interface DiskFailoverDeps {
  readonly raft: { readonly role: CoreStatus['role']; status(): CoreStatus }
  readonly nodes: () => readonly Pick<Node, 'id' | 'state'>[]
  readonly peers: Pick<Peers, 'call' | 'states'>
  readonly transfer: (to: NodeId) => Promise<unknown>
  /** 0 while this node cannot write, or is in safe mode. */
  readonly freeBytes: () => number
  /** The amounts of free space below which a node refuses some kind of write. */
  readonly thresholds: readonly number[]
  readonly log: Logger
}

export interface Candidate {
  readonly id: NodeId
  readonly freeBytes: number
}

const freeBytesMethod = new PeerMethod('node.free-bytes', {
  request: nothing({}),
  response: inHead(is.number),
})
const checkEveryMs = 1000
/** A transfer interrupts writes, so one that failed is not repeated at once. */
const retryMs = 10_000
/** Disks that fill at the same rate cross a threshold at almost the same time. */
const margin = 1 + 1 / 16

/**
 * The candidate with the most space, if it is clearly above a threshold that the leader is below.
 * Each transfer thus crosses a threshold upwards, and leadership cannot circle among full disks.
 */
export function leaderWithRoom(
  ownFreeBytes: number,
  candidates: readonly Candidate[],
  thresholds: readonly number[],
): NodeId | undefined {
  const [best] = candidates.toSorted((a, b) => b.freeBytes - a.freeBytes)
  if (best === undefined) return undefined
  const isBetter = thresholds.some(min => ownFreeBytes < min && best.freeBytes >= min * margin)
  return isBetter ? best.id : undefined
}

export class DiskFailover implements Disposable {
  readonly #deps: DiskFailoverDeps
  #timer: Timer | undefined = setTimeout(() => void this.#check(), checkEveryMs)

  constructor(deps: DiskFailoverDeps) {
    this.#deps = deps
  }

  /** Handlers for the peer port. */
  get calls(): PeerHandlers['calls'] {
    return freeBytesMethod.serve(() => this.#deps.freeBytes())
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
  }

  async #check(): Promise<void> {
    let delayMs = checkEveryMs
    try {
      if (this.#deps.raft.role === 'leader') await this.#transferIfFull()
    } catch (cause) {
      if (!(cause instanceof FndError)) throw cause
      this.#deps.log.warn(`disk full or safe mode, and the transfer failed: ${cause.message}`)
      if (cause.code === 'transfer-failed') delayMs = retryMs
    }
    this.#timer &&= setTimeout(() => void this.#check(), alignedDelayMs(delayMs, performance.now()))
  }

  async #transferIfFull(): Promise<void> {
    const { raft, nodes, peers, freeBytes, thresholds, transfer, log } = this.#deps
    if (freeBytes() >= Math.max(...thresholds)) return
    const { responses } = await freeBytesMethod.gather(peers, undefined)
    const { role, confState } = raft.status()
    if (role !== 'leader' || this.#timer === undefined) return
    const isActive = (id: NodeId) => nodes().some(row => row.id === id && row.state === 'active')
    const candidates = responses
      .filter(({ node }) => confState.voters.includes(node) && isActive(node))
      .map(({ node, value }) => ({ id: node, freeBytes: value }))
    const to = leaderWithRoom(freeBytes(), candidates, thresholds)
    if (to === undefined) return
    log.warn({ to }, 'disk full or safe mode; transferring leadership to another node')
    await transfer(to)
  }
}
