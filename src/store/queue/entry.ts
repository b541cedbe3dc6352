/**
 * Encodes queue commands as log entries: a type byte from 128 to 191, the leader's time, and the
 * fields. State commands are JSON after a byte below 128 (state/codec.ts).
 */
import { StartError } from '../../base/errors.ts'
import type { Limits } from '../../config/queue.ts'
import type { Audit } from '../state/kinds/access/audit.ts'
import { ByteReader, ByteWriter } from './bytes.ts'
import type { AttemptEnd, CancelledRun, Content, NewCall, QueueCommand } from './commands.ts'

/** The command version that all members must support before a queue command is proposed. */
export const queueVersion = 4
/** The same for `move`. */
export const moveVersion = 6

/** A longer body is stored in a file, and the entry holds its hash. */
export const inlineBytesMax = 64 * 1024
/** Limit of calls that one command enqueues, finishes or changes. */
export const callsMax = 1000

const kinds: Readonly<Record<QueueCommand['type'], number>> = {
  keep: 128,
  end: 129,
  cancel: 130,
  redrive: 131,
  drop: 132,
  sweep: 133,
  move: 134,
}
/** Precedes a command with its audit record, which the state stores. Since command version 6. */
const auditedKind = 135
/** A cancellation with the attempts that it ends. */
const cancelRunsKind = 136
/** New calls, followed by the share of each. */
const keepSharesKind = 137
const outcomes = ['done', 'failed', 'retry', 'lost'] as const
/** The optional fields that the end of an attempt has. */
const endFlags = { answer: 1, exception: 2 } as const

/** Whether an entry holds a queue command; an empty entry does not. */
export function isQueueEntry(bytes: Uint8Array): boolean {
  const kind = bytes[0] ?? 0
  return kind >= 128 && kind < 192
}

/** Shared, since the log releases its entries soon. */
const writer = new ByteWriter()

export function encodeEntry(command: QueueCommand): Uint8Array {
  if (command.audit !== undefined) {
    writer.u8(auditedKind).text(JSON.stringify({ ...command.audit, atMs: command.atMs }))
  }
  const kind = kindOf(command)
  writer.u8(kind).u48(command.atMs)
  switch (command.type) {
    case 'keep':
      writeLimits(writer, command.limits)
      writer.u32(command.calls.length)
      for (const call of command.calls) writeCall(writer, call)
      if (kind === keepSharesKind) for (const { share = '' } of command.calls) writer.text(share)
      break
    case 'end':
      writeLimits(writer, command.limits)
      writer.u32(command.ends.length)
      for (const end of command.ends) writeEnd(writer, end)
      break
    case 'cancel':
      writeIds(writer.u48(command.keepMs), command.ids)
      if (command.runs !== undefined) writeRuns(writer, command.runs)
      break
    case 'redrive':
      writeLimits(writer, command.limits)
      writeIds(writer, command.ids)
      break
    case 'move':
      writeLimits(writer, command.limits)
      writeIds(writer.text(command.fnId), command.ids)
      break
    case 'drop':
      writeIds(writer, command.ids)
      break
    case 'sweep':
  }
  return writer.take()
}

function kindOf(command: QueueCommand): number {
  if (command.type === 'cancel' && command.runs !== undefined) return cancelRunsKind
  if (command.type === 'keep' && command.calls.some(call => call.share)) return keepSharesKind
  return kinds[command.type]
}

/** Reads only the beginning of the entry. */
export function auditOfEntry(bytes: Uint8Array): Audit | undefined {
  return bytes[0] === auditedKind ? readAudit(new ByteReader(bytes)) : undefined
}

function readAudit(reader: ByteReader): Audit {
  reader.u8()
  return JSON.parse(reader.text())
}

/** Throws `StartError` for an unknown kind, since guessing could make this replica diverge. */
export function decodeEntry(bytes: Uint8Array): QueueCommand {
  const reader = new ByteReader(bytes)
  if (bytes[0] !== auditedKind) return readCommand(reader)
  const audit = readAudit(reader)
  return { ...readCommand(reader), audit }
}

function readCommand(reader: ByteReader): QueueCommand {
  const kind = reader.u8()
  const atMs = reader.u48()
  switch (kind) {
    case kinds.keep:
      return { type: 'keep', atMs, limits: readLimits(reader), calls: listOf(reader, readCall) }
    case keepSharesKind: {
      const limits = readLimits(reader)
      const calls = listOf(reader, readCall)
      const withShares = calls.map(call => ({ ...call, share: reader.name() || undefined }))
      return { type: 'keep', atMs, limits, calls: withShares }
    }
    case kinds.end:
      return { type: 'end', atMs, limits: readLimits(reader), ends: listOf(reader, readEnd) }
    case kinds.cancel:
      return { type: 'cancel', atMs, keepMs: reader.u48(), ids: listOf(reader, readText) }
    case cancelRunsKind:
      return {
        type: 'cancel',
        atMs,
        keepMs: reader.u48(),
        ids: listOf(reader, readText),
        runs: listOf(reader, readRun),
      }
    case kinds.redrive:
      return { type: 'redrive', atMs, limits: readLimits(reader), ids: listOf(reader, readText) }
    case kinds.move: {
      const limits = readLimits(reader)
      return { type: 'move', atMs, limits, fnId: reader.text(), ids: listOf(reader, readText) }
    }
    case kinds.drop:
      return { type: 'drop', atMs, ids: listOf(reader, readText) }
    case kinds.sweep:
      return { type: 'sweep', atMs }
  }
  throw new StartError(
    `The log holds a queue command of kind ${kind}, which this fnd does not know. The ` +
      'data directory was used by a newer fnd: start that version or a later one.',
  )
}

function listOf<T>(reader: ByteReader, read: (reader: ByteReader) => T): T[] {
  const list: T[] = []
  for (let left = reader.u32(); left > 0; left--) list.push(read(reader))
  return list
}

function readText(reader: ByteReader): string {
  return reader.text()
}

function writeIds(writer: ByteWriter, ids: readonly string[]): void {
  writer.u32(ids.length)
  for (const id of ids) writer.text(id)
}

function writeRuns(writer: ByteWriter, runs: readonly CancelledRun[]): void {
  writer.u32(runs.length)
  for (const run of runs) writer.text(run.id).u32(run.attempt).u48(run.startedMs).u48(run.nodeId)
}

function readRun(reader: ByteReader): CancelledRun {
  return { id: reader.text(), attempt: reader.u32(), startedMs: reader.u48(), nodeId: reader.u48() }
}

function writeLimits(writer: ByteWriter, limits: Limits): void {
  writer.u48(limits.waitingMax).u48(limits.bytesMax)
  writer.u48(limits.idempotencyMax).u48(limits.doneMax)
}

function readLimits(reader: ByteReader): Limits {
  return {
    waitingMax: reader.u48(),
    bytesMax: reader.u48(),
    idempotencyMax: reader.u48(),
    doneMax: reader.u48(),
  }
}

function writeCall(writer: ByteWriter, call: NewCall): void {
  const { id, fnId, dueMs, orderKey, waitingMax, idempotency, request } = call
  writer.text(id).text(fnId).u48(dueMs).text(orderKey).u48(waitingMax)
  writer.text(idempotency?.key ?? '').text(idempotency?.request ?? '')
  writeContent(writer, request)
}

function readCall(reader: ByteReader): NewCall {
  const id = reader.text()
  const fnId = reader.name()
  const dueMs = reader.u48()
  const orderKey = reader.text()
  const waitingMax = reader.u48()
  const given = { key: reader.text(), request: reader.text() }
  const idempotency = given.key === '' ? undefined : given
  return { id, fnId, dueMs, orderKey, waitingMax, idempotency, request: readContent(reader) }
}

function writeEnd(writer: ByteWriter, end: AttemptEnd): void {
  writer.text(end.id).u32(end.attempt).u8(outcomes.indexOf(end.outcome))
  writer.u48(end.dueMs).u48(end.keepMs).u48(end.startedMs).u48(end.endedMs)
  writer.u48(end.nodeId).u32(end.status).text(end.error)
  writer.u8((end.answer ? endFlags.answer : 0) | (end.exception ? endFlags.exception : 0))
  if (end.exception) writer.text(end.exception)
  if (end.answer !== undefined) writeContent(writer, end.answer)
  writer.u32(end.followUps.length)
  for (const call of end.followUps) writeCall(writer, call)
}

function readEnd(reader: ByteReader): AttemptEnd {
  const id = reader.text()
  const attempt = reader.u32()
  const outcome = outcomes[reader.u8()] ?? 'failed'
  const dueMs = reader.u48()
  const keepMs = reader.u48()
  const startedMs = reader.u48()
  const endedMs = reader.u48()
  const nodeId = reader.u48()
  const status = reader.u32()
  const error = reader.text()
  const flags = reader.u8()
  return {
    id,
    attempt,
    outcome,
    dueMs,
    keepMs,
    startedMs,
    endedMs,
    nodeId,
    status,
    error,
    exception: flags & endFlags.exception ? reader.text() : undefined,
    answer: flags & endFlags.answer ? readContent(reader) : undefined,
    followUps: listOf(reader, readCall),
  }
}

export function writeContent(writer: ByteWriter, { head, body, file }: Content): void {
  writer
    .blob(head)
    .blob(body)
    .text(file?.hash ?? '')
  if (file !== undefined) writer.u48(file.bytes)
}

export function readContent(reader: ByteReader): Content {
  const head = reader.blob()
  const body = reader.blob()
  const hash = reader.text()
  return { head, body, file: hash === '' ? undefined : { hash, bytes: reader.u48() } }
}
