/** Implements the queue's ports over the peer link. Commands are encoded as in the log. */

import { FndError, StartError } from '../base/errors.ts'
import * as is from '../base/shape.ts'
import { inHead, nothing, openEnum, withBytes } from '../cluster/link/formats.ts'
import { PeerMethod } from '../cluster/link/peer-method.ts'
import type { PeerHandlers, Peers } from '../cluster/link/types.ts'
import type { ChangeResult, QueueCommand, QueueLimit } from '../store/queue/commands.ts'
import { decodeEntry, encodeEntry } from '../store/queue/entry.ts'
import { isGrant } from './dispatch.ts'
import type { ConsumerPort, LeaderPort, NodePressure, Receipt } from './ports.ts'

/** Placeholders in a command, which the leader replaces with its own time and limits. */
export const unstamped = {
  atMs: 0,
  limits: { waitingMax: 0, bytesMax: 0, idempotencyMax: 0, doneMax: 0 },
} as const

const consumerTimeoutMs = 1500
const commitTimeoutMs = 4000

const isGrants = is.array(isGrant)

const pressureFields = { pressure: is.optional(is.nullable(is.number)) }

const isReceipt = is.objectOf<Receipt>({
  index: is.count,
  term: is.count,
  ackedBy: is.array(is.text),
  result: is.union(
    is.object({
      ok: is.literal(true),
      calls: is.array(is.object({ id: is.text, isNew: is.boolean })),
    }),
    is.object({
      ok: is.literal(false),
      call: is.integer,
      reason: openEnum<QueueLimit | 'key-reused'>(),
    }),
    is.array(openEnum<ChangeResult>()),
  ),
})

const runMethod = new PeerMethod('queue.run', {
  request: inHead(is.object({ term: is.count, index: is.count, grants: isGrants })),
  response: inHead(is.object(pressureFields)),
  timeoutMs: consumerTimeoutMs,
})
const surveyMethod = new PeerMethod('queue.survey', {
  request: inHead(is.object({ term: is.count, revoked: isGrants })),
  response: inHead(is.object({ grants: isGrants, ...pressureFields })),
  timeoutMs: consumerTimeoutMs,
})
const runningMethod = new PeerMethod('queue.running', {
  request: inHead(is.array(is.text)),
  response: inHead(is.record(is.number)),
  timeoutMs: consumerTimeoutMs,
})
const commitMethod = new PeerMethod('queue.commit', {
  request: withBytes(is.unknown),
  response: inHead(isReceipt),
  timeoutMs: commitTimeoutMs,
})
const reportMethod = new PeerMethod('queue.report', {
  request: withBytes(isGrants),
  response: nothing(),
  timeoutMs: commitTimeoutMs,
})

export function remoteConsumer(peers: Pick<Peers, 'call'>, node: number): ConsumerPort {
  return {
    run: async request => pressureOf(await runMethod.call(peers, node, request)),
    async survey(request) {
      const held = await surveyMethod.call(peers, node, request)
      return { grants: held.grants, ...pressureOf(held) }
    },
    running: ids => runningMethod.call(peers, node, ids),
  }
}

export function remoteLeader(peers: Pick<Peers, 'call'>, node: number): LeaderPort {
  return {
    commit: command => commitMethod.call(peers, node, { head: null, body: encodeEntry(command) }),
    async report(_from, reports) {
      const ended = reports.filter(({ end }) => end !== undefined)
      const returned = reports.filter(({ end }) => end === undefined)
      const grants = [...ended, ...returned].map(({ grant }) => grant)
      const ends = ended.flatMap(({ end }) => end ?? [])
      const body = encodeEntry({ type: 'end', ...unstamped, ends })
      await reportMethod.call(peers, node, { head: grants, body })
    },
  }
}

export function queueHandlers(consumer: ConsumerPort, leader: LeaderPort): PeerHandlers['calls'] {
  return {
    ...runMethod.serve(request => consumer.run(request)),
    ...surveyMethod.serve(request => consumer.survey(request)),
    ...runningMethod.serve(ids => consumer.running(ids)),
    ...commitMethod.serve(({ body }) => leader.commit(parseCommand(body))),
    ...reportMethod.serve(({ head: grants, body }, from) => {
      const command = parseCommand(body)
      const ends = command.type === 'end' ? command.ends : invalid('command')
      return leader.report(
        from,
        grants.map((grant, at) => ({ grant, end: ends[at] })),
      )
    }),
  }
}

function parseCommand(bytes: Uint8Array): QueueCommand {
  try {
    return decodeEntry(bytes)
  } catch (cause) {
    if ([RangeError, SyntaxError, StartError].some(kind => cause instanceof kind))
      invalid('command')
    throw cause
  }
}

function pressureOf({ pressure }: is.Fields<typeof pressureFields>): NodePressure {
  return { pressure: pressure ?? undefined }
}

function invalid(field: string): never {
  throw new FndError('invalid-field', { field })
}
