/**
 * What a client's node and the leader send each other. A node's batches form a stream, which lives
 * on one connection and within one epoch. The first message names it; an empty message is a ping.
 */

import type { Bytes } from '../../store/redis/codec.ts'
import { field, list, Reader, uint } from '../../store/redis/codec.ts'
import { isBlocking } from '../command-table.ts'
import type { Args, Protocol, Request } from '../types.ts'

/** One direction of an ordered connection. After `close` both ends ignore it. */
export interface Channel {
  send(message: Bytes): void
  close(): void
}

export interface StreamHello {
  readonly epoch: number
  readonly stream: number
  /** The stream's connection was lost: end the stream, and record that in the log. */
  readonly isFence: boolean
}

export interface Batch {
  readonly type: 'batch'
  readonly session: number
  /** Unique within the stream, from 1. */
  readonly id: number
  readonly appId: string
  readonly protocol: Protocol
  /** The session had watches after its last batch, perhaps with another leader. */
  readonly wasWatching: boolean
  /** How long the first request has already been blocked. */
  readonly waitedMs: number
  readonly requests: readonly Request[]
  /** Given if the session may have several batches under way. */
  readonly link?: Link | undefined
  /** Never sent. The executor sets it for the rest of a batch that a pass has cut. */
  readonly earlier?: { readonly requests: number; readonly replyBytes: number }
}

export interface Link {
  /** The session's batch that must have run to its end before this one, or 0. */
  readonly previous: number
  /** The session's first batch that the node has no answer to. */
  readonly oldest: number
}

/** The lookups of the reads that a node has answered itself, for `INFO`. */
export interface Counts {
  readonly type: 'counts'
  readonly appId: string
  /** The key of the app's space, since a flush starts the counters again. */
  readonly space: Bytes
  readonly hits: number
  readonly misses: number
}

export type Operation =
  | Batch
  | Counts
  | { readonly type: 'leave'; readonly session: number }
  /** The response to `pauseId`: the node has room for more of the app's replies. */
  | { readonly type: 'resume'; readonly appId: string }
  /** Ends the stream's sessions. The leader adds these itself. */
  | { readonly type: 'end' | 'fence' }

export interface Publication {
  readonly channel: Bytes
  readonly message: Bytes
  readonly isSharded: boolean
}

export interface Answer {
  /** The batch's id, `fenceId`, `pauseId` or `partId`. */
  readonly id: number
  readonly isWatching: boolean
  /** The number of the batch's requests that earlier answers were for. */
  readonly offset?: number | undefined
  /** The executor goes on with the rest of the batch. Otherwise the node sends that again. */
  readonly isContinued?: boolean
  /**
   * Replies to the next requests. Empty if the batch blocks, or, without `retry`, if it was skipped
   * because of its link.
   */
  readonly replies: readonly Bytes[]
  readonly publications: readonly Publication[]
  /** If the batch blocks: the command that replaces its first request for a later leader. */
  readonly retry: Args
}

/** The answer with this id says that nothing more of its stream will run. */
export const fenceId = 0

/**
 * The answer with this id says that the stream's batches of one app wait for a `resume`. Its
 * `retry` holds the app's id.
 */
export const pauseId = 2 ** 52

/** The answer with this id holds a `Part`. Nodes know it from the same version on. */
export const partId = pauseId + 1

/** A piece of a long request's encoded answer. The last is in the entry that commits it. */
export interface Part {
  readonly batchId: number
  readonly isFirst: boolean
  readonly isLast: boolean
  readonly text: Bytes
}

const operationTypes = ['batch', 'leave', 'end', 'fence', 'resume', 'counts', 'link'] as const
/** Begins a batch that has a link. */
const linkType = uint(operationTypes.indexOf('link'))

function flag(isSet: boolean): Bytes {
  return isSet ? '\x01' : '\0'
}

export function encodeHello({ epoch, stream, isFence }: StreamHello): Bytes {
  return uint(epoch) + uint(stream) + flag(isFence)
}

export function decodeHello(message: Bytes): StreamHello {
  const reader = new Reader(message)
  return { epoch: reader.uint(), stream: reader.uint(), isFence: reader.uint() === 1 }
}

export function encodeOperation(operation: Operation): Bytes {
  const type = uint(operationTypes.indexOf(operation.type))
  if (operation.type === 'leave') return type + uint(operation.session)
  if (operation.type === 'resume') return type + field(operation.appId)
  if (operation.type === 'counts') {
    const { appId, space, hits, misses } = operation
    return type + field(appId) + field(space) + uint(hits) + uint(misses)
  }
  if (operation.type !== 'batch') return type
  const { session, id, appId, protocol, wasWatching, waitedMs, requests, link } = operation
  const head = uint(session) + uint(id) + field(appId) + uint(protocol) + flag(wasWatching)
  const start = link === undefined ? type : linkType + uint(link.previous) + uint(link.oldest)
  return start + head + uint(waitedMs) + list(requests, encodeRequest)
}

export function readOperation(reader: Reader): Operation {
  const type = operationTypes[reader.uint()]
  if (type === undefined) throw new RangeError('unknown Redis operation')
  if (type === 'leave') return { type, session: reader.uint() }
  if (type === 'resume') return { type, appId: reader.field() }
  if (type === 'counts') {
    const [appId, space] = [reader.field(), reader.field()]
    return { type, appId, space, hits: reader.uint(), misses: reader.uint() }
  }
  if (type !== 'batch' && type !== 'link') return { type }
  return {
    type: 'batch',
    link: type === 'link' ? { previous: reader.uint(), oldest: reader.uint() } : undefined,
    session: reader.uint(),
    id: reader.uint(),
    appId: reader.field(),
    protocol: reader.uint() === 3 ? 3 : 2,
    wasWatching: reader.uint() === 1,
    waitedMs: reader.uint(),
    requests: reader.list(readRequest),
  }
}

export function mayBlock(request: Request | undefined): boolean {
  if (request === undefined || !('command' in request)) return false
  return isBlocking(request.command[0]?.toLowerCase() ?? '', request.command)
}

/** A node of 0.9.0 reads only the kinds 0 and 1, so it must not be sent another database. */
export function encodeRequest(request: Request): Bytes {
  const kind = 2 * (request.database ?? 0)
  return 'command' in request
    ? uint(kind) + encodeArgs(request.command)
    : uint(kind + 1) + list(request.transaction, encodeArgs)
}

export function readRequest(reader: Reader): Request {
  const kind = reader.uint()
  const database = kind >> 1
  return (kind & 1) === 0
    ? { command: readArgs(reader), database }
    : { transaction: reader.list(readArgs), database }
}

function encodeArgs(args: Args): Bytes {
  return list(args, field)
}

function readArgs(reader: Reader): Args {
  return reader.list(readField)
}

function readField(reader: Reader): Bytes {
  return reader.field()
}

export function encodeAnswer(answer: Answer): Bytes {
  const { id, isWatching, isContinued, offset = 0, replies, publications, retry } = answer
  const head = uint(id) + uint((isWatching ? 1 : 0) + (isContinued ? 2 : 0) + 4 * offset)
  return head + encodeArgs(replies) + list(publications, encodePublication) + encodeArgs(retry)
}

export function readAnswer(reader: Reader): Answer {
  const id = reader.uint()
  const bits = reader.uint()
  return {
    id,
    isWatching: (bits & 1) !== 0,
    isContinued: (bits & 2) !== 0,
    offset: bits >> 2,
    replies: readArgs(reader),
    publications: reader.list(readPublication),
    retry: readArgs(reader),
  }
}

export function encodePart({ batchId, isFirst, isLast, text }: Part): Bytes {
  const replies = [uint(batchId) + flag(isFirst) + flag(isLast), text]
  return encodeAnswer({ id: partId, isWatching: false, replies, publications: [], retry: [] })
}

export function partOf({ replies: [head = '', text = ''] }: Answer): Part {
  const reader = new Reader(head)
  return { batchId: reader.uint(), isFirst: reader.uint() === 1, isLast: reader.uint() === 1, text }
}

function encodePublication({ channel, message, isSharded }: Publication): Bytes {
  return field(channel) + field(message) + flag(isSharded)
}

function readPublication(reader: Reader): Publication {
  return { channel: reader.field(), message: reader.field(), isSharded: reader.uint() === 1 }
}
