/**
 * Sends one request to all other nodes at once. A node that is down, frozen or too old to know the
 * method does not hold up the result: it is reported as missing.
 */
import { FndError } from '../base/errors.ts'
import type { NodeId } from '../raft/core/types.ts'
import type { Peers } from './link/types.ts'

/** Bounds the wait for a node that has just become unresponsive, but still counts as connected. */
export const broadcastTimeoutMs = 1000

export interface BroadcastResult<T> {
  readonly responses: readonly { readonly node: NodeId; readonly value: T }[]
  /** Nodes that did not respond, or whose response was malformed. */
  readonly missing: readonly NodeId[]
}

/** `parse` throws an `FndError` for a malformed response. */
export async function broadcast<T>(
  peers: Pick<Peers, 'call' | 'states'>,
  request: { readonly method: string; readonly head: unknown; readonly timeoutMs?: number },
  parse: (response: { readonly head: unknown; readonly body: Uint8Array }) => T,
): Promise<BroadcastResult<T>> {
  const { method, head, timeoutMs = broadcastTimeoutMs } = request
  const nodes = peers.states()
  const callNode = async (node: NodeId) => {
    try {
      return [{ node, value: parse(await peers.call(node, method, head, { timeoutMs })) }]
    } catch (cause) {
      if (cause instanceof FndError) return []
      throw cause
    }
  }
  const connected = nodes.filter(({ isConnected }) => isConnected)
  const responses = (await Promise.all(connected.map(({ id }) => callNode(id)))).flat()
  const responded = new Set(responses.map(({ node }) => node))
  return { responses, missing: nodes.map(({ id }) => id).filter(id => !responded.has(id)) }
}
