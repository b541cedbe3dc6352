/**
 * Recognises a member that runs on a copy of its data directory: a clone beside the original, or an
 * older copy in its place. Either would break Raft's promises, by voting twice or by lacking
 * entries that it has acknowledged.
 */

import { saveVolumesFirst } from '../../../base/rejoin.ts'
import type { Warning } from '../../../model/warnings/health.ts'
import type { Message, NodeId } from '../../../raft/core/types.ts'
import { type Hello, type Refusal, refusal } from '../../link/hello.ts'

/** A process of a member to which this node has a connection. */
export interface LiveProcess {
  readonly hello: Hello
  /** When it last sent something, on the monotonic clock. */
  readonly receivedMs: number
}

export interface CopyDetectorDeps {
  readonly processOf: (id: NodeId) => LiveProcess | undefined
  readonly monotonicMs: () => number
}

/** What a process sent before it ended may arrive this much later. */
const transitMs = 1000
const warningMs = 60_000
const rejoin =
  'move its data directory aside, and start it with --join and a token from `fnd join-tokens create`'

export function clonedMessage(id: NodeId, runningAt: string): string {
  return (
    `Node ${id} already runs at ${runningAt}, so a second process with its identity has a clone ` +
    'of its data directory. To move the node, stop the first process. To add a node, stop the ' +
    `clone, ${rejoin}.`
  )
}

export function rolledBackMessage(id: NodeId, evidence: string): string {
  return (
    `The data directory of node ${id} was rolled back to an older copy, or lost writes: ` +
    `${evidence}. It cannot be a member again. Remove it with \`fnd nodes rm --force ${id}\`, ` +
    `${rejoin}. ${saveVolumesFirst} If the others have no majority, see \`fnd recover\`.`
  )
}

/** A leader's heartbeat commits only entries that the receiver has acknowledged. */
export function lostEntries(
  { type, term, commit }: Message,
  log: { readonly commit: number; status(): { readonly term: number; readonly lastIndex: number } },
): string | undefined {
  if (type !== 'MsgHeartbeat' || commit <= log.commit) return undefined
  const own = log.status()
  if (term < own.term || commit <= own.lastIndex) return undefined
  return `it has acknowledged entry ${commit}, but its log ends at ${own.lastIndex}`
}

export class CopyDetector {
  readonly #deps: CopyDetectorDeps
  /** The process of each member that was last admitted. */
  readonly #admitted = new Map<NodeId, Hello>()
  /** When a second process of a member first connected. */
  readonly #rivals = new Map<NodeId, { readonly incarnation: string; readonly sinceMs: number }>()
  readonly #refused = new Map<NodeId, { readonly warning: Warning; readonly atMs: number }>()

  constructor(deps: CopyDetectorDeps) {
    this.#deps = deps
  }

  /** Undefined if the process that sent the hello may act as that member. */
  admit(hello: Hello): Refusal | undefined {
    const refused = this.#checkRival(hello) ?? this.#checkStarts(hello)
    if (refused === undefined) this.#admitted.set(hello.nodeId, hello)
    return refused
  }

  warnings(): Warning[] {
    const sinceMs = this.#deps.monotonicMs() - warningMs
    return [...this.#refused.values()].flatMap(one => (one.atMs > sinceMs ? one.warning : []))
  }

  #checkRival({ nodeId, incarnation, address }: Hello): Refusal | undefined {
    const live = this.#deps.processOf(nodeId)
    if (live === undefined || live.hello.incarnation === incarnation) return undefined
    if (this.#rivals.get(nodeId)?.incarnation !== incarnation) {
      this.#rivals.set(nodeId, { incarnation, sinceMs: this.#deps.monotonicMs() })
    }
    // The connection to a machine that lost power stays open for a few seconds.
    if (live.receivedMs <= (this.#rivals.get(nodeId)?.sinceMs ?? 0) + transitMs) {
      const message = `Node ${nodeId} must wait until its previous process is known to have ended.`
      return refusal('still-connected', message)
    }
    this.#warn(nodeId, {
      code: 'node-cloned',
      message: `a clone of the data directory of node ${nodeId} was started at ${address}`,
      hint: `it was refused; to make it a node of its own, ${rejoin}`,
    })
    return refusal('cloned', clonedMessage(nodeId, live.hello.address))
  }

  #checkStarts({ nodeId, incarnation, starts }: Hello): Refusal | undefined {
    const last = this.#admitted.get(nodeId)
    if (last?.starts === undefined || starts === undefined) return undefined
    if (last.incarnation === incarnation || starts > last.starts) return undefined
    this.#warn(nodeId, {
      code: 'node-rolled-back',
      message: `node ${nodeId} was started on an older copy of its data directory`,
      hint: `run fnd nodes rm --force ${nodeId}, ${rejoin}`,
    })
    const evidence = 'the node has run on a newer one'
    return refusal('rolled-back', rolledBackMessage(nodeId, evidence))
  }

  #warn(id: NodeId, warning: Warning): void {
    this.#refused.set(id, { warning, atMs: this.#deps.monotonicMs() })
  }
}
