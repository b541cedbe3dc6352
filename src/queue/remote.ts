/** Implements the queue's ports over the peer link. Commands are encoded as in the log. */

import { FndError, StartError } from '../base/errors.ts'
import type { PeerHandlers, Peers } from '../cluster/link/types.ts'
import type { QueueCommand } from '../store/queue/commands.ts'
import { decodeEntry, encodeEntry } from '../store/queue/entry.ts'
import type { Grant } from './dispatch.ts'
import type { ConsumerPort, LeaderPort, NodePressure, Receipt } from './ports.ts'

/** Placeholders in a command, which the leader replaces with its own time and limits. */
export const unstamped = {
  atMs: 0,
  limits: { waitingMax: 0, bytesMax: 0, idempotencyMax: 0, doneMax: 0 },
} as const

const consumerCallOptions = { timeoutMs: 1500 }
const commitTimeoutMs = 4000

export function remoteConsumer(peers: Pick<Peers, 'call'>, node: number): ConsumerPort {
  return {
    async run(request) {
      return parsePressure((await peers.call(node, 'queue.run', request, consumerCallOptions)).head)
    },
    async survey(request) {
      const { head } = await peers.call(node, 'queue.survey', request, consumerCallOptions)
      return { grants: parseGrants(Object(head).grants), ...parsePressure(head) }
    },
    running: async ids =>
      Object((await peers.call(node, 'queue.running', ids, consumerCallOptions)).head),
  }
}

export function remoteLeader(peers: Pick<Peers, 'call'>, node: number): LeaderPort {
  const send = (method: string, head: unknown, command: QueueCommand) =>
    peers.call(node, method, head, { body: encodeEntry(command), timeoutMs: commitTimeoutMs })
  return {
    commit: async command => (await send('queue.commit', null, command)).head as Receipt,
    async report(_from, reports) {
      const ended = reports.filter(({ end }) => end !== undefined)
      const returned = reports.filter(({ end }) => end === undefined)
      const grants = [...ended, ...returned].map(({ grant }) => grant)
      const ends = ended.flatMap(({ end }) => end ?? [])
      await send('queue.report', grants, { type: 'end', ...unstamped, ends })
    },
  }
}

export function queueHandlers(consumer: ConsumerPort, leader: LeaderPort): PeerHandlers['calls'] {
  return {
    async 'queue.run'({ head }) {
      const { term, index, grants } = Object(head)
      const response = await consumer.run({
        term: parseCount(term),
        index: parseCount(index),
        grants: parseGrants(grants),
      })
      return { head: response }
    },
    async 'queue.survey'({ head }) {
      const { term, revoked } = Object(head)
      const held = await consumer.survey({ term: parseCount(term), revoked: parseGrants(revoked) })
      return { head: { ...held, hasCallers: held.pressure !== undefined } }
    },
    async 'queue.running'({ head }) {
      return { head: await consumer.running(Array.isArray(head) ? head : invalid('ids')) }
    },
    async 'queue.commit'(_call, body) {
      return { head: await leader.commit(parseCommand(body)) }
    },
    async 'queue.report'({ from, head }, body) {
      const command = parseCommand(body)
      const ends = command.type === 'end' ? command.ends : invalid('command')
      await leader.report(
        from,
        parseGrants(head).map((grant, at) => ({ grant, end: ends[at] })),
      )
      return { head: null }
    },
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

function parseGrants(value: unknown): readonly Grant[] {
  const isGrant = (one: Partial<Grant> | null) =>
    one?.id?.length === 26 &&
    Number.isInteger(one.attempt) &&
    Number.isInteger(one.token) &&
    (one.running === undefined || typeof one.running?.fnId === 'string')
  return Array.isArray(value) && value.every(isGrant) ? value : invalid('grants')
}

/** Releases up to 0.2 only say `hasCallers`, and only in a survey. */
function parsePressure(head: unknown): NodePressure {
  const { pressure, hasCallers } = Object(head)
  if (typeof pressure === 'number') return { pressure }
  return { pressure: hasCallers === true ? Number.POSITIVE_INFINITY : undefined }
}

function parseCount(value: unknown): number {
  return Number.isSafeInteger(value) ? (value as number) : invalid('term or index')
}

function invalid(field: string): never {
  throw new FndError('invalid-field', { field })
}
