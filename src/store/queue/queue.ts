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
  /** The cluster's, of commands. */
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

  /** Of the file that all is in. */
  get fileBytes(): number {
    return this.#parts.fileBytes()
  }

  /** What keeping a call would come to, by this replica. */
  preview(call: NewCall, limits: Limits): KeepResult {
    return preview(this.#parts.db.rows, call, limits, Date.now())
  }

  get isReadable(): boolean {
    return this.#parts.db.isReadable
  }

  /**
   * Resolves when a majority has it on the disk and it is applied here. Rejects with `FndError`:
   * `no-leader` when this member does not lead, `upgrade-pending`, `request-too-large`, and what
   * else may befall a change. What cannot be kept is a result that says which limit was reached.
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

  /** Told in the turn in which a command was applied here. Returns its end. */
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
