/** The durable queue as the rest of fnd uses it: what it holds (reads.ts), and how to change it. */

import { FndError } from '../../errors.ts'
import type { Group } from '../../raft/group.ts'
import { preview } from './apply.ts'
import type { Bodies } from './bodies.ts'
import type {
  KeepResult,
  Limits,
  NewCall,
  QueueChanges,
  QueueCommand,
  QueueResult,
} from './commands.ts'
import type { QueueDb } from './db.ts'
import { callsMax, encodeEntry, queueVersion } from './entry.ts'
import { QueueReads } from './reads.ts'

export interface QueueParts {
  readonly db: QueueDb
  readonly group: Pick<Group, 'propose'>
  /** The command version that the cluster uses. */
  readonly clusterVersion: () => number
  readonly fileBytes: () => number
  readonly bodies: Bodies
}

/** Ids and digests are parts of keys. */
const keyPattern = /^[!-~]{1,128}$/

export class Queue extends QueueReads {
  readonly #parts: QueueParts
  readonly #listeners = new Set<(changes: QueueChanges) => void>()

  constructor(parts: QueueParts) {
    super(parts.db)
    this.#parts = parts
    parts.db.onChanges(changes => {
      for (const listener of this.#listeners) listener(changes)
    })
  }

  /** Bodies that are too long for a command: put there first, on a majority of nodes. */
  get bodies(): Bodies {
    return this.#parts.bodies
  }

  /** Size of the queue's file. */
  get fileBytes(): number {
    return this.#parts.fileBytes()
  }

  /** The result that enqueueing a call would have, by this replica. */
  preview(call: NewCall, limits: Limits): KeepResult {
    return preview(this.#parts.db.rows, call, limits, Date.now())
  }

  get isReadable(): boolean {
    return this.#parts.db.isReadable
  }

  /**
   * Resolves when the command is durable on a majority and applied here. Rejects with `FndError`:
   * `no-leader` when this member does not lead, `upgrade-pending`, `request-too-large`, or any
   * other error of a proposal. A full queue is a result, which names the limit.
   */
  async propose(command: QueueCommand): Promise<{ index: number; result: QueueResult }> {
    const { group, clusterVersion } = this.#parts
    if (clusterVersion() < queueVersion) {
      const detail = `the queue needs version ${queueVersion}, not ${clusterVersion()}`
      throw new FndError('upgrade-pending', { detail })
    }
    mustFit(command)
    const { index, result } = await group.propose(encodeEntry(command))
    // The state machine of such entries is `QueueDb`.
    return { index, result: result as QueueResult }
  }

  /** Calls `listener` in the turn in which a command is applied. Returns an unsubscriber. */
  onChange(listener: (changes: QueueChanges) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }
}

/** A command may come from another node, and a key that LMDB refuses would stop all nodes. */
function mustFit(command: QueueCommand): void {
  if (!fits(command)) throw new FndError('invalid-field', { field: 'command' })
}

function fits(command: QueueCommand): boolean {
  switch (command.type) {
    case 'sweep':
      return true
    case 'keep':
      return command.calls.length <= callsMax && command.calls.every(hasKeys)
    case 'end':
      return command.ends.every(end => isKey(end.id) && end.followUps.every(hasKeys))
    default:
      return command.ids.length <= callsMax && command.ids.every(isKey)
  }
}

function hasKeys({ id, fnId, orderKey, idempotency }: NewCall): boolean {
  return isKey(id) && isKey(fnId) && isKey(orderKey || '-') && isKey(idempotency?.key ?? '-')
}

function isKey(text: string): boolean {
  return keyPattern.test(text)
}
