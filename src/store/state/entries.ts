/** Applies entries of the log to the rows of an open transaction, and computes the state hash. */
import { assert } from '../../base/errors.ts'
import type { ConfState } from '../../raft/core/types.ts'
import type { CommittedEntry } from '../../raft/ports.ts'
import { auditOfEntry, isQueueEntry } from '../queue/entry.ts'
import { isRedisBegin, isRedisEntry } from '../redis/entry.ts'
import { commandName, rejected, retryOrReject } from '../rejection.ts'
import type { Change, Outcome } from './applied.ts'
import { apply } from './apply.ts'
import { decodeCommand } from './codec.ts'
import { AuditWriter } from './kinds/access/audit.ts'
import type { Tx } from './rows.ts'
import { encodeConfState } from './schema.ts'

/** Marks, in SQLite's header, a state that has Redis rows beside it. */
export const hasRedisId = 1

/** The state's position in the log. */
export interface LogPosition {
  readonly index: number
  readonly term: number
  /** The hash over every entry and its result. */
  readonly hash: Uint8Array
  readonly confState: ConfState
}

export interface BatchResult {
  readonly at: LogPosition
  readonly outcomes: readonly (Outcome | undefined)[]
  readonly changes: readonly Change[]
  readonly hasClusterCommand: boolean
}

interface EntryResult {
  readonly outcome: Outcome | undefined
  readonly changes: readonly Change[]
  readonly isHashed: boolean
  readonly isClusterCommand: boolean
}

const noCommandResult: EntryResult = {
  outcome: undefined,
  changes: [],
  isHashed: true,
  isClusterCommand: false,
}
const foreignResult: EntryResult = { ...noCommandResult, isHashed: false }
const rejectedResult: EntryResult = { ...noCommandResult, outcome: rejected }

export class EntryApplier {
  readonly #tx: Tx
  readonly #runOnce: (sql: string) => void
  /** Entries that were undone. They are passed over when a transaction is repeated. */
  readonly #rejected = new WeakSet<CommittedEntry>()

  /** `runOnce` runs a statement without keeping it prepared, as a pragma needs. */
  constructor(tx: Tx, runOnce: (sql: string) => void) {
    this.#tx = tx
    this.#runOnce = runOnce
  }

  /** After a throw, the transaction holds a part of the entries. */
  apply(from: LogPosition, entries: readonly CommittedEntry[]): BatchResult {
    return this.#withAudit(writer =>
      this.#applyAll(from, entries, entry => this.#applyEntry(entry, writer)),
    )
  }

  /**
   * Like `apply`, but rejects an entry that throws. This is not the rule, because it takes a
   * savepoint for each entry, and a large one needs disk space.
   */
  applyEach(from: LogPosition, entries: readonly CommittedEntry[]): BatchResult {
    return this.#applyAll(from, entries, entry => this.#applyOrReject(entry))
  }

  #withAudit<T>(run: (writer: AuditWriter) => T): T {
    const writer = new AuditWriter(this.#tx)
    const result = run(writer)
    writer.finish()
    return result
  }

  #applyOrReject(entry: CommittedEntry): EntryResult {
    const apply = () => this.#withAudit(writer => this.#applyEntry(entry, writer))
    let result: EntryResult | typeof rejected
    this.#tx.run('SAVEPOINT entry')
    try {
      result = apply()
    } catch (cause) {
      const command = commandName(() => decodeCommand(entry.bytes))
      const undo = () => this.#tx.run('ROLLBACK TO entry')
      result = retryOrReject(cause, { index: entry.index, command, apply, undo })
    }
    this.#tx.run('RELEASE entry')
    if ('changes' in result) return result
    this.#rejected.add(entry)
    return rejectedResult
  }

  #applyAll(
    from: LogPosition,
    entries: readonly CommittedEntry[],
    applyEntry: (entry: CommittedEntry) => EntryResult,
  ): BatchResult {
    let { index, term, hash, confState } = from
    const outcomes: (Outcome | undefined)[] = []
    const changes: Change[] = []
    let hasClusterCommand = false
    for (const entry of entries) {
      index += 1
      assert(entry.index === index, 'entries are applied without gaps')
      if (isConf(entry)) confState = entry.confState
      term = entry.term
      const applied = this.#rejected.has(entry) ? rejectedResult : applyEntry(entry)
      if (applied.isHashed) hash = nextHash(hash, entry, applied.outcome)
      hasClusterCommand ||= applied.isClusterCommand
      outcomes.push(applied.outcome)
      for (const change of applied.changes) changes.push(change)
    }
    return { at: { index, term, hash, confState }, outcomes, changes, hasClusterCommand }
  }

  #applyEntry(entry: CommittedEntry, writer: AuditWriter): EntryResult {
    // The other machines have hashes of their own. Only an audit record of theirs is a row here.
    if (entry.kind === 'normal' && (isQueueEntry(entry.bytes) || isRedisEntry(entry.bytes))) {
      if (isRedisBegin(entry.bytes)) this.#runOnce(`PRAGMA application_id = ${hasRedisId}`)
      const audit = auditOfEntry(entry.bytes)
      if (audit === undefined) return foreignResult
      writer.add(audit)
      return noCommandResult
    }
    if (!hasCommand(entry)) return noCommandResult
    const command = decodeCommand(entry.bytes)
    const { outcome, changes } = apply(this.#tx, command, writer)
    const isClusterCommand = /^(node|cluster)\./.test(command.type)
    return { outcome, changes, isHashed: true, isClusterCommand }
  }
}

function isConf(entry: CommittedEntry): entry is CommittedEntry & { confState: ConfState } {
  if (entry.kind !== 'conf' && entry.kind !== 'conf-v2') return false
  assert(entry.confState !== undefined, 'a configuration entry carries its resulting configuration')
  return true
}

/** The empty entry that starts a leader's term has no command. */
function hasCommand(entry: CommittedEntry): boolean {
  return !isConf(entry) && entry.bytes.length > 0
}

/** Reused for every entry. */
const indexBytes = new Uint8Array(8)
const indexView = new DataView(indexBytes.buffer)
const hasher = new Bun.CryptoHasher('sha256')

function nextHash(
  previous: Uint8Array,
  entry: CommittedEntry,
  outcome: Outcome | undefined,
): Uint8Array {
  indexView.setUint32(0, Math.floor(entry.index / 2 ** 32))
  indexView.setUint32(4, entry.index)
  const result = isConf(entry) ? encodeConfState(entry.confState) : JSON.stringify(outcome ?? null)
  return hasher.update(previous).update(indexBytes).update(entry.bytes).update(result).digest()
}
