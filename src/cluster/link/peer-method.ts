/** One definition of a method between nodes, which types and validates both of its ends. */

import { FndError, ignoreOperational } from '../../base/errors.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { callTimeoutMsDefault } from './exchanges/calls.ts'
import { type Format, malformed } from './formats.ts'
import type { PeerHandlerRegistry } from './handlers.ts'
import type { PeerCall, PeerHandlers, Peers } from './types.ts'

/** Bounds the wait for a node that has just become unresponsive, but still counts as connected. */
export const gatherTimeoutMs = 1000

export interface PeerMethodOptions<Q, R> {
  readonly request: Format<Q>
  readonly response: Format<R>
  /** By default, a call has the timeout of the link, and `gather` has `gatherTimeoutMs`. */
  readonly timeoutMs?: number
}

export interface GatherResult<R> {
  readonly responses: readonly { readonly node: NodeId; readonly value: R }[]
  /** The nodes that are down, frozen or too old for the method, or that failed. */
  readonly missing: readonly NodeId[]
}

/** This node, as one that both serves and calls. */
export interface PeerEndpoint {
  readonly nodeId: NodeId
  readonly peers: Pick<Peers, 'call' | 'states'>
  readonly handlers: Pick<PeerHandlerRegistry, 'register'>
}

export class PeerMethod<Q, R> {
  readonly name: string
  readonly #options: PeerMethodOptions<Q, R>

  constructor(name: string, options: PeerMethodOptions<Q, R>) {
    this.name = name
    this.#options = options
  }

  /** Returns the handler to register. `refuse` gives the error for a malformed request. */
  serve(
    handle: (request: Q, from: NodeId) => R | Promise<R>,
    refuse: (call: PeerCall) => FndError = malformedRequest,
  ): PeerHandlers['calls'] {
    const { request, response } = this.#options
    return {
      [this.name]: async (call, body) => {
        const received = request.decode({ head: call.head, body })
        if (received === malformed) throw refuse(call)
        return response.encode(await handle(received, call.from))
      },
    }
  }

  /** Rejects like `Peers.call`. After a malformed response the outcome is unknown. */
  async call(
    peers: Pick<Peers, 'call'>,
    to: NodeId,
    request: Q,
    timeoutMs = this.#options.timeoutMs ?? callTimeoutMsDefault,
  ): Promise<R> {
    const { head, body } = this.#options.request.encode(request)
    const message = await peers.call(to, this.name, head, { body, timeoutMs })
    const response = this.#options.response.decode(message)
    if (response === malformed) throw malformedResponse(to, this.name)
    return response
  }

  /** Calls all other nodes at once. */
  async gather(
    peers: PeerEndpoint['peers'],
    request: Q,
    timeoutMs = this.#options.timeoutMs ?? gatherTimeoutMs,
  ): Promise<GatherResult<R>> {
    const nodes = peers.states()
    const calls = nodes
      .filter(({ isConnected }) => isConnected)
      .map(({ id: node }) =>
        this.call(peers, node, request, timeoutMs).then(
          value => ({ node, value }),
          ignoreOperational,
        ),
      )
    const responses = (await Promise.all(calls)).filter(response => response !== undefined)
    const responded = new Set(responses.map(({ node }) => node))
    return { responses, missing: nodes.map(({ id }) => id).filter(id => !responded.has(id)) }
  }

  /** Serves `local`, and returns a function that gathers from all nodes, with this one first. */
  share(
    { nodeId, peers, handlers }: PeerEndpoint,
    local: (request: Q) => R | Promise<R>,
  ): (request: Q) => Promise<GatherResult<R>> {
    handlers.register({ calls: this.serve(local) })
    return async request => {
      const { responses, missing } = await this.gather(peers, request)
      return { responses: [{ node: nodeId, value: await local(request) }, ...responses], missing }
    }
  }
}

export function malformedRequest({ method }: PeerCall): FndError {
  return new FndError('invalid-field', { field: method })
}

export function malformedResponse(node: NodeId, method: string): FndError {
  const detail = `node ${node} sent a malformed response to ${method}`
  return new FndError('peer-outcome-unknown', { detail })
}

/** Joins the lists of the nodes that responded. */
export function joinLists<T>({ responses }: GatherResult<readonly T[]>): T[] {
  return responses.flatMap(({ value }) => value)
}

/** The members that did not respond. The rows may name some that are not peers yet. */
export function silentMembers(
  { responses }: GatherResult<unknown>,
  members: readonly { readonly id: NodeId }[],
  selfId: NodeId,
): NodeId[] {
  const responded = new Set([selfId, ...responses.map(({ node }) => node)])
  return members.map(({ id }) => id).filter(id => !responded.has(id))
}
