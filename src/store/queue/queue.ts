/** The durable queue's interface for the rest of fnd: reads (reads.ts) and proposals. */

import { FndError } from '../../base/errors.ts'
import { notifyAll } from '../../base/faults.ts'
import type { Limits } from '../../config/queue.ts'
import type { Group } from '../../raft/group.ts'
import { refusalOf } from '../damage/damage.ts'
import { rejected, rejectedDetail } from '../rejection.ts'
import { auditVersion, isAudit } from '../state/kinds/access/audit.ts'
import { preview } from './apply.ts'
import type { Bodies } from './bodies.ts'
import type { EnqueueResult, NewCall, QueueChanges, QueueCommand, QueueResult } from './commands.ts'
import { metDamage, type QueueDb } from './db.ts'
import { callsMax, encodeEntry, moveVersion, queueVersion } from './entry.ts'
import { QueueReads } from './reads.ts'

export interface QueueDeps {
  readonly db: QueueDb
  readonly group: Pick<Group, 'propose'>
  /** The command version that the cluster uses. */
  readonly clusterVersion: () => number
  readonly fileBytes: () => number
  readonly bodies: Bodies
  /** See `Machines.afterApply`. Without it, listeners are called at once. */
  readonly afterApply?: (run: () => void) => void
}

const listening = { operation: 'reacting to a change of the queue' }

/** Ids and digests are parts of keys. */
const keyPattern = /^[!-~]{1,128}$/

export class Queue extends QueueReads {
  readonly #deps: QueueDeps
  readonly #listeners = new Set<(changes: QueueChanges) => void>()

  constructor(deps: QueueDeps) {
    super(deps.db)
    this.#deps = deps
    const { afterApply = run => run() } = deps
    deps.db.onChanges(changes => afterApply(() => notifyAll(this.#listeners, listening, changes)))
  }

  /** Changes with every entry of the queue. */
  get hash(): string {
    return this.#deps.db.hash
  }

  /** Bodies too long for a command. They must be stored on a majority before it is proposed. */
  get bodies(): Bodies {
    return this.#deps.bodies
  }

  /** Size of the queue's file. */
  get fileBytes(): number {
    return this.#deps.fileBytes()
  }

  /** The result that enqueueing a call would have, according to this replica. */
  preview(call: NewCall, limits: Limits): EnqueueResult {
    return preview(this.#deps.db.rows, call, limits, Date.now())
  }

  get isReadable(): boolean {
    return this.#deps.db.isReadable
  }

  /**
   * Resolves once the command is committed and applied locally. Rejects with `FndError`:
   * `no-leader` if this member is not the leader, `upgrade-pending`, `request-too-large`, or any
   * other error of a proposal. A full queue is a result, which names the limit.
   */
  async propose(command: QueueCommand): Promise<{ index: number; result: QueueResult }> {
    const { group, clusterVersion } = this.#deps
    const ofKind = command.type === 'move' ? moveVersion : queueVersion
    const needed = command.audit === undefined ? ofKind : auditVersion
    if (clusterVersion() < needed) {
      const detail = `the queue needs version ${needed}, not ${clusterVersion()}`
      throw new FndError('upgrade-pending', { detail })
    }
    validateCommand(command)
    const { index, result } = await group.propose(encodeEntry(command))
    if (result === rejected) throw new FndError('internal', { detail: rejectedDetail(index) })
    if (result === metDamage) throw refusalOf({ name: 'a row of queue.mdb' })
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
function validateCommand(command: QueueCommand): void {
  if (!isValid(command)) throw new FndError('invalid-field', { field: 'command' })
}

function isValid(command: QueueCommand): boolean {
  if (command.audit !== undefined && !isAudit(command.audit)) return false
  switch (command.type) {
    case 'sweep':
      return true
    case 'keep':
      return command.calls.length <= callsMax && command.calls.every(hasKeys)
    case 'end':
      return command.ends.every(end => isKey(end.id) && end.followUps.every(hasKeys))
    case 'move':
      return isKey(command.fnId) && areIds(command.ids)
    default:
      return areIds(command.ids)
  }
}

function areIds(ids: readonly string[]): boolean {
  return ids.length <= callsMax && ids.every(isKey)
}

function hasKeys({ id, fnId, orderKey, idempotency, share }: NewCall): boolean {
  return [id, fnId, orderKey || '-', idempotency?.key ?? '-', share ?? '-'].every(isKey)
}

function isKey(text: string): boolean {
  return keyPattern.test(text)
}
