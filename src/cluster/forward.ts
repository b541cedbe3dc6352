/**
 * Forwards commands to the leader, which stamps them with its own time. The answer waits until this
 * node has applied the command too, so that a client reads its own writes.
 *
 * A command is never sent twice. After `no-leader` or `no-quorum` it had no effect and the client
 * may retry; after `outcome-unknown` it may or may not be committed.
 */
import { FndError } from '../errors.ts'
import type { NodeId } from '../raft/types.ts'
import type { Outcome } from '../store/state/applied.ts'
import { mayBeCommand } from '../store/state/command-shape.ts'
import type { Command, ObjectCommand } from '../store/state/commands.ts'
import { decodeJson } from './link/frames.ts'
import type { PeerHandlers, Peers } from './link/types.ts'

/** The driver and the codec, as far as they are needed here. */
export interface ProposalPort {
  /** The leader's id; 0 if none is known. */
  readonly lead: NodeId
  /**
   * Resolves when it is applied here. Rejects with `FndError`: `no-leader` says that it was not
   * kept, `outcome-unknown` that this is not known.
   */
  propose(command: Command): Promise<{ readonly index: number; readonly outcome: Outcome }>
  readonly appliedIndex: number
  /** Sends the commit index to the followers without delay. */
  tellCommit(): void
  /** After role, leader or term changed, and after entries were applied. Returns how to stop. */
  onChange(listener: () => void): () => void
}

export interface ForwardParts {
  readonly nodeId: NodeId
  readonly member: ProposalPort
  readonly peers: Pick<Peers, 'call'>
  /** Whole milliseconds of the wall clock. */
  readonly nowMs: () => number
  readonly electionTimeoutMs: number
  /** `no-quorum` or `no-leader`, with the reason. */
  readonly whyLeaderless: () => FndError
}

/** Long, because the leader may have to wait for slow disks. */
const answerTimeoutMs = 10_000
/** Requests that wait for an election to end; more are refused at once. */
const waitingMax = 1000

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

export class Forwarder {
  readonly #parts: ForwardParts
  #waiting = 0

  constructor(parts: ForwardParts) {
    this.#parts = parts
  }

  /** To be served on the peer port. */
  get calls(): PeerHandlers['calls'] {
    return {
      propose: async (_call, body) => {
        const { member, nodeId, nowMs } = this.#parts
        if (member.lead !== nodeId) {
          throw new FndError('no-leader', { detail: `node ${nodeId} does not lead` })
        }
        const command = decodeJson(body)?.value
        // Only the leader may raise the cluster version: a node that does not know it stops.
        if (!mayBeCommand(command) || command.type === 'cluster.version') {
          throw new FndError('invalid-field', { field: 'command' })
        }
        const { index, outcome } = await member.propose(restamped(command, nowMs()))
        // The forwarding node answers its client only after it has applied the entry.
        member.tellCommit()
        return { head: { index }, body: encoder.encode(JSON.stringify(outcome)) }
      },
    }
  }

  propose(command: Command): Promise<Outcome> {
    const { member, nodeId } = this.#parts
    // Fast path: most changes come to the leader, where each extra promise is measurable.
    if (member.lead === nodeId) return member.propose(command).then(outcomeOf)
    return this.#propose(command)
  }

  async #propose(command: Command): Promise<Outcome> {
    const { member, nodeId } = this.#parts
    const lead = await this.#leader()
    if (lead === nodeId) return (await member.propose(command)).outcome
    const { head, body } = await this.#send(lead, command)
    const { index } = head as { index: number }
    await this.#applied(index)
    return JSON.parse(decoder.decode(body)) as Outcome
  }

  /** Waits for an election that is under way, as long as one takes. */
  async #leader(): Promise<NodeId> {
    const { member, electionTimeoutMs, whyLeaderless } = this.#parts
    if (member.lead !== 0) return member.lead
    const reason = whyLeaderless()
    if (reason.code === 'no-quorum' || this.#waiting >= waitingMax) throw reason
    this.#waiting += 1
    try {
      const isFound = await until(member, () => member.lead !== 0, 4 * electionTimeoutMs)
      if (!isFound) throw whyLeaderless()
      return member.lead
    } finally {
      this.#waiting -= 1
    }
  }

  async #send(lead: NodeId, command: Command) {
    const body = encoder.encode(JSON.stringify(command))
    try {
      return await this.#parts.peers.call(lead, 'propose', {}, { body, timeoutMs: answerTimeoutMs })
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      if (error.code === 'peer-unreachable') {
        throw new FndError('no-leader', {
          detail: `node ${lead}, which led, cannot be reached`,
          cause: error,
        })
      }
      if (error.code === 'peer-outcome-unknown') {
        throw new FndError('outcome-unknown', { cause: error })
      }
      throw error
    }
  }

  /** If this rejects, the change is still committed, but may not be readable here yet. */
  async #applied(index: number): Promise<void> {
    const { member } = this.#parts
    if (await until(member, () => member.appliedIndex >= index, answerTimeoutMs)) return
    throw new FndError('outcome-unknown', {
      message: `The change is kept as entry ${index}, but this node has not applied it yet`,
    })
  }
}

function outcomeOf({ outcome }: { readonly outcome: Outcome }): Outcome {
  return outcome
}

/** Whether `isSo` came true in time. */
export function until(
  member: Pick<ProposalPort, 'onChange'>,
  isSo: () => boolean,
  timeoutMs: number,
): Promise<boolean> {
  if (isSo()) return Promise.resolve(true)
  return new Promise(resolve => {
    const end = (is: boolean) => {
      clearTimeout(timer)
      stop()
      resolve(is)
    }
    const timer = setTimeout(end, timeoutMs, false)
    const stop = member.onChange(() => {
      if (isSo()) end(true)
    })
  })
}

const stamps = ['atMs', 'createdMs', 'updatedMs'] as const
/** The objects that commands carry whole, which have times of their own. */
const carried = ['app', 'fn', 'trigger', 'login'] as const

/** The command with the leader's time, so that times of one cluster come from one clock. */
export function restamped(command: Command, nowMs: number): Command {
  if (command.type === 'batch') {
    const commands = command.commands.map(one => restamped(one, nowMs) as ObjectCommand)
    return { ...command, commands }
  }
  const stamped: Record<string, unknown> = stampedOnce(command, nowMs)
  for (const key of carried) {
    const object = stamped[key]
    if (object !== undefined) stamped[key] = stampedOnce(object as object, nowMs)
  }
  return stamped as unknown as Command
}

function stampedOnce(object: object, nowMs: number): Record<string, unknown> {
  const copy: Record<string, unknown> = { ...object }
  for (const key of stamps) if (Object.hasOwn(copy, key)) copy[key] = nowMs
  return copy
}
