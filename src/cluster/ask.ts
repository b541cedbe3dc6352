/**
 * Sends one request to all other nodes at once. A node that is down, frozen or too old to know the
 * method does not hold up the result: it is reported as missing.
 */
import { FndError } from '../errors.ts'
import type { NodeId } from '../raft/types.ts'
import type { Peers } from './link/types.ts'

/** For nodes that stopped answering a moment ago, and still count as connected. */
export const askTimeoutMs = 1000

export interface Asked<T> {
  readonly answers: readonly { readonly node: NodeId; readonly value: T }[]
  /** Nodes that did not answer, or whose answer was malformed. */
  readonly missing: readonly NodeId[]
}

/** `read` throws an `FndError` when an answer makes no sense. */
export async function askAll<T>(
  peers: Pick<Peers, 'call' | 'states'>,
  question: { readonly method: string; readonly head: unknown; readonly timeoutMs?: number },
  read: (answer: { readonly head: unknown; readonly body: Uint8Array }) => T,
): Promise<Asked<T>> {
  const { method, head, timeoutMs = askTimeoutMs } = question
  const nodes = peers.states()
  const ask = async (node: NodeId) => {
    try {
      return [{ node, value: read(await peers.call(node, method, head, { timeoutMs })) }]
    } catch (cause) {
      if (cause instanceof FndError) return []
      throw cause
    }
  }
  const there = nodes.filter(({ isConnected }) => isConnected)
  const answers = (await Promise.all(there.map(({ id }) => ask(id)))).flat()
  const answered = new Set(answers.map(({ node }) => node))
  return { answers, missing: nodes.map(({ id }) => id).filter(id => !answered.has(id)) }
}
