/** Executes a long request, away from the executor. It changes nothing, and returns its effects. */
import type { Bytes } from '../../../store/redis/codec.ts'
import { field, Reader } from '../../../store/redis/codec.ts'
import { encodeEffect } from '../../../store/redis/entry.ts'
import { outOfMemory } from '../../commands/dispatch.ts'
import { overdraftFactor } from '../../commands/scripts.ts'
import { AppData } from '../../data/app-data.ts'
import { Abort } from '../../data/failure.ts'
import { entryWork, longWork, restoreWork, type WorkLimits } from '../../data/work.ts'
import { type Block, execute } from '../../execute.ts'
import type { ScriptEngines } from '../../lua/engines.ts'
import { isRestore } from '../../sizes.ts'
import type { ExecutionLimits, KeyCounters, Protocol, Request } from '../../types.ts'
import { type ContextPorts, RequestContext } from '../context.ts'
import { encodeAnswer, readRequest } from '../messages.ts'
import { checkAnswerSize, errors, explainFullDisk, Refusal, refusalFor } from '../refusals.ts'
import { Space } from '../rows/spaces.ts'
import { Draft, type DraftPorts } from './draft.ts'

export interface LongInput {
  readonly id: number
  readonly appId: string
  readonly space: Pick<Space, 'key' | 'number' | 'bytes' | 'counters'>
  /** The app's changes that may not be on disk yet. */
  readonly effects: Bytes
  /** Encoded, since one string passes between threads faster than many. */
  readonly request: Bytes
  readonly protocol: Protocol
  readonly batchId: number
  readonly isWatching: boolean
  readonly nowMs: number
  /** The limit of its trial. */
  readonly removedMembers: number
  readonly limits: ExecutionLimits
  readonly sliceBytes: number
}

/** What is large lies in buffers, which pass between threads without a copy. */
export interface LongOutput {
  readonly id: number
  /** The effects, in the order of their keys, so that each slice changes few pages of the file. */
  readonly slices: readonly ArrayBuffer[]
  /** The encoded answer. It is empty if the request blocks. */
  readonly answer: ArrayBuffer
  readonly block: Block | undefined
  /** A field for each qualified key. */
  readonly changedKeys: ArrayBuffer
  /** The databases in which all keys have changed. */
  readonly changedDatabases: readonly number[]
  readonly events: Bytes
  readonly isTimeLogged: boolean
  /** The app's size with the effects. */
  readonly usedBytes: number
  readonly counters: KeyCounters
}

export type LongResult =
  | LongOutput
  | { readonly id: number; readonly refusal: Bytes }
  /** The stack of a bug. */
  | { readonly id: number; readonly fault: string }

type LongPorts = ContextPorts & DraftPorts

const sliceRowsMax = 500

export function runLong(input: LongInput, ports: LongPorts, engines: ScriptEngines): LongResult {
  const { id } = input
  try {
    ports.stored.refresh()
    return computeOutput(input, ports, engines)
  } catch (failure) {
    // Deleting hidden rows for the quota can meet the limits on work too.
    const refusal = failure instanceof Abort ? `-${failure.message}\r\n` : refusalFor(failure)
    return refusal === undefined
      ? { id, fault: Object(failure).stack ?? String(failure) }
      : { id, refusal }
  } finally {
    // Ends the read of the file.
    ports.stored.refresh()
  }
}

function computeOutput(input: LongInput, ports: LongPorts, engines: ScriptEngines): LongOutput {
  const { id, appId, space, nowMs, limits, removedMembers } = input
  using draft = new Draft(ports, input.effects)
  const rows = new Space(draft, space.key, space.number, space.bytes)
  Object.assign(rows.counters, space.counters)
  const request = readRequest(new Reader(input.request))
  const work = { ...workLimitsOf(request), removedMembers, onWork: draft.countWork }
  const facts = { appId, rows, nowMs, limits, work }
  const context = new RequestContext(facts, draft, ports)
  const outcome = explainFullDisk(executeWithinQuota(input, request, context, engines), context)
  const { publications, changedKeys, isTimeLogged } = context
  const answer = { id: input.batchId, isWatching: input.isWatching, publications, retry: [] }
  return {
    id,
    slices: slicesOf(draft, input.sliceBytes),
    answer: bufferOf(
      'reply' in outcome ? encodeAnswer({ ...answer, replies: [outcome.reply] }) : '',
    ),
    block: 'block' in outcome ? outcome.block : undefined,
    changedKeys: bufferOf(
      changedKeys.map(key => (typeof key === 'string' ? field(key) : '')).join(''),
    ),
    changedDatabases: changedKeys.filter(key => typeof key === 'number'),
    events: context.events,
    isTimeLogged,
    usedBytes: rows.bytes,
    counters: rows.counters,
  }
}

function workLimitsOf(request: Request): WorkLimits {
  const commands = 'command' in request ? [request.command] : request.transaction
  return commands.every(isRestore) ? restoreWork : longWork
}

/** Commands check the quota only before they begin, which is enough for those that add little. */
function executeWithinQuota(
  input: LongInput,
  request: Request,
  context: RequestContext,
  engines: ScriptEngines,
) {
  const outcome = execute(context, request, input.protocol, engines)
  checkAnswerSize(outcome, context)
  const overdraft = input.limits.appBytes * overdraftFactor
  const bytesMax = Math.max(overdraft, input.space.bytes + entryWork.writtenBytes)
  if (context.usedBytes() > bytesMax && new AppData(context).exceeds(bytesMax)) {
    throw new Refusal(input.limits.appBytes < 0 ? errors.diskFull : `-${outOfMemory}\r\n`)
  }
  return outcome
}

function slicesOf(draft: Draft, bytesMax: number): ArrayBuffer[] {
  const slices: ArrayBuffer[] = []
  let slice = ''
  let count = 0
  for (const [key, value] of draft.changes()) {
    slice += encodeEffect(key, value)
    if (++count < sliceRowsMax && slice.length < bytesMax) continue
    slices.push(bufferOf(slice))
    slice = ''
    count = 0
  }
  return count === 0 ? slices : [...slices, bufferOf(slice)]
}

function bufferOf(bytes: Bytes): ArrayBuffer {
  const buffer = new ArrayBuffer(bytes.length)
  Buffer.from(buffer).write(bytes, 'latin1')
  return buffer
}
