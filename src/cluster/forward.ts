/**
 * Forwards commands to the leader, which stamps them with its own time. The response waits until
 * this node has applied the command too, so that a client reads its own writes.
 *
 * After `no-leader` or `no-quorum` a command had no effect, and only then is it sent again. After
 * `outcome-unknown` it may or may not be committed.
 */

import { FndError } from '../base/errors.ts'
import * as is from '../base/shape.ts'
import type { TimerClock } from '../base/time/clock.ts'
import { resolvesWithin } from '../base/time/wait.ts'
import type { NodeId } from '../raft/core/types.ts'
import type { Outcome } from '../store/state/applied.ts'
import { mayBeCommand } from '../store/state/command-shape.ts'
import { type Command, mapSteps } from '../store/state/commands.ts'
import { inBody, inBoth } from './link/formats.ts'
import { PeerMethod } from './link/peer-method.ts'
import type { PeerHandlers, Peers } from './link/types.ts'

/** The part of the Raft driver that forwarding needs. */
export interface ProposalPort {
  /** The leader's id; 0 if none is known. */
  readonly lead: NodeId
  /**
   * Resolves when the command is applied locally. Rejects with `FndError`: `no-leader` if it was
   * not committed, `outcome-unknown` if it may have been.
   */
  propose(command: Command): Promise<{ readonly index: number; readonly outcome: Outcome }>
  readonly appliedIndex: number
  /** Sends the commit index to the followers without delay. */
  sendCommitIndex(): void
  /**
   * Listens for changes of role, leader, term or applied index. Returns an unsubscribe function.
   */
  onChange(listener: () => void): () => void
}

export interface ForwardDeps {
  readonly clock: TimerClock
  readonly nodeId: NodeId
  readonly member: ProposalPort
  readonly peers: Pick<Peers, 'call'>
  readonly electionTimeoutMs: number
  /** `no-quorum` or `no-leader`, with the reason. */
  readonly whyLeaderless: () => FndError
}

/** Long, because the leader may have to wait for slow disks. */
const responseTimeoutMs = 10_000
/** Limit of the requests that wait for an election; more are refused at once. */
const waitingMax = 1000
/** Each retry follows a change of leader. */
const retriesMax = 8

/** The object is the row that the command has changed, as the leader's release stores it. */
const isOutcome = is.union(
  is.object({ ok: is.literal(true), object: is.nullable(is.anyObject) }),
  is.object({ ok: is.literal(false), code: is.text }),
) as is.Check<Outcome>

const proposeMethod = new PeerMethod('propose', {
  request: inBody(mayBeCommand),
  response: inBoth(is.object({ index: is.count }), isOutcome),
  timeoutMs: responseTimeoutMs,
})

export class Forwarder {
  readonly #deps: ForwardDeps
  #waiting = 0

  constructor(deps: ForwardDeps) {
    this.#deps = deps
  }

  /** Handlers for the peer port. */
  get calls(): PeerHandlers['calls'] {
    const refuse = () => new FndError('invalid-field', { field: 'command' })
    return proposeMethod.serve(async received => {
      const { member, nodeId, clock } = this.#deps
      if (member.lead !== nodeId) {
        throw new FndError('no-leader', { detail: `node ${nodeId} is not the leader` })
      }
      // The result is checked too, since an entry that cannot be applied stops every node.
      const command = restampCommand(received, clock.nowMs())
      // Only the leader may raise the cluster version: a node that does not know it stops.
      if (!mayBeCommand(command) || command.type === 'cluster.version') throw refuse()
      const { index, outcome } = await member.propose(command)
      // The forwarding node responds to its client only after it has applied the entry.
      member.sendCommitIndex()
      return { head: { index }, body: outcome }
    }, refuse)
  }

  propose(command: Command): Promise<Outcome> {
    const { member, nodeId } = this.#deps
    // Fast path: most changes come to the leader, where each extra promise is measurable.
    if (member.lead === nodeId) {
      return member.propose(command).then(outcomeOf, error => this.#retry(command, nodeId, error))
    }
    return this.#propose(command, 0)
  }

  async #propose(command: Command, retries: number): Promise<Outcome> {
    const lead = await this.#waitForLeader()
    return this.#proposeAt(lead, command).catch(error => this.#retry(command, lead, error, retries))
  }

  /** A leader refuses changes while it transfers leadership. Its successor gets them instead. */
  async #retry(command: Command, refusedBy: NodeId, error: unknown, retries = 0): Promise<Outcome> {
    const { member, electionTimeoutMs } = this.#deps
    const isRefused = error instanceof FndError && error.code === 'no-leader'
    if (!isRefused || retries >= retriesMax || this.#waiting >= waitingMax) throw error
    if (!(await this.#wait(() => member.lead !== refusedBy, 2 * electionTimeoutMs))) throw error
    return this.#propose(command, retries + 1)
  }

  async #proposeAt(lead: NodeId, command: Command): Promise<Outcome> {
    const { member, nodeId } = this.#deps
    if (lead === nodeId) return (await member.propose(command)).outcome
    const { head, body } = await this.#send(lead, command)
    await this.#waitUntilApplied(head.index)
    return body
  }

  /** Returns the leader, waiting for an election in progress if there is one. */
  async #waitForLeader(): Promise<NodeId> {
    const { member, electionTimeoutMs, whyLeaderless } = this.#deps
    if (member.lead !== 0) return member.lead
    const reason = whyLeaderless()
    if (reason.code === 'no-quorum' || this.#waiting >= waitingMax) throw reason
    if (!(await this.#wait(() => member.lead !== 0, 4 * electionTimeoutMs))) throw whyLeaderless()
    return member.lead
  }

  async #wait(condition: () => boolean, timeoutMs: number): Promise<boolean> {
    this.#waiting += 1
    try {
      return await until(this.#deps.clock, this.#deps.member, condition, timeoutMs)
    } finally {
      this.#waiting -= 1
    }
  }

  async #send(lead: NodeId, command: Command) {
    try {
      return await proposeMethod.call(this.#deps.peers, lead, command)
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      if (error.code === 'peer-unreachable') {
        throw new FndError('no-leader', {
          detail: `the last known leader, node ${lead}, cannot be reached`,
          cause: error,
        })
      }
      if (error.code === 'peer-outcome-unknown') {
        throw new FndError('outcome-unknown', { cause: error })
      }
      throw error
    }
  }

  /** If this rejects, the change is still committed, but may not be readable locally yet. */
  async #waitUntilApplied(index: number): Promise<void> {
    const { clock, member } = this.#deps
    if (await until(clock, member, () => member.appliedIndex >= index, responseTimeoutMs)) return
    throw new FndError('outcome-unknown', {
      message: `The change is committed as log entry ${index}, but this node has not applied it yet`,
    })
  }
}

function outcomeOf({ outcome }: { readonly outcome: Outcome }): Outcome {
  return outcome
}

/** Resolves with whether `condition` became true before the timeout. */
export function until(
  clock: TimerClock,
  member: Pick<ProposalPort, 'onChange'>,
  condition: () => boolean,
  timeoutMs: number,
): Promise<boolean> {
  if (condition()) return Promise.resolve(true)
  const met = Promise.withResolvers<void>()
  const stop = member.onChange(() => {
    if (condition()) met.resolve()
  })
  return resolvesWithin(clock, met.promise, timeoutMs).finally(stop)
}

const timeFields = ['atMs', 'createdMs', 'updatedMs'] as const
/** Command fields that may hold a whole object, which has timestamps of its own. */
const nestedObjects = ['app', 'fn', 'trigger', 'login', 'token'] as const

/** Copies the command with the leader's time, so that all timestamps come from one clock. */
export function restampCommand(command: Command, nowMs: number): Command {
  const stamped = mapSteps(command, step => restamp(step, nowMs))
  return command.audit ? { ...stamped, audit: restamp(command.audit, nowMs) } : stamped
}

function restamp<T extends object>(object: T, nowMs: number): T {
  const copy = { ...object } as Record<string, unknown>
  for (const key of timeFields) if (Object.hasOwn(copy, key)) copy[key] = nowMs
  for (const key of nestedObjects)
    if (is.anyObject(copy[key])) copy[key] = restamp(copy[key], nowMs)
  return copy as T
}
