/** The instances of a function on all nodes: each knows its own. */
import { FndError } from '../errors.ts'
import type { NodeId } from '../raft/types.ts'
import { askAll } from './ask.ts'
import { fieldOf } from './bundles/stream.ts'
import type { PeerHandlers, Peers } from './link/types.ts'

const countNames = ['waiting', 'starting', 'idle', 'busy', 'paused'] as const

type Counts = Readonly<Record<(typeof countNames)[number], number>>

/** In the shape of the API's response. */
export interface FnInstances extends Counts {
  readonly instances: readonly object[]
}

export interface AllInstances {
  readonly total: FnInstances
  readonly nodes: readonly NodeId[]
  readonly missing: readonly NodeId[]
}

export interface InstancesParts {
  readonly nodeId: NodeId
  readonly peers: Pick<Peers, 'call' | 'states'>
  readonly here: (fnId: string) => FnInstances
}

const method = 'fn.instances'

/** Peer handlers that report this node's instances. */
export function instanceCalls({ here }: Pick<InstancesParts, 'here'>): PeerHandlers['calls'] {
  return {
    [method]: async ({ head }) => {
      const fnId = fieldOf(head, 'fnId')
      if (typeof fnId !== 'string') throw new FndError('invalid-field', { field: 'fnId' })
      return { head: here(fnId) }
    },
  }
}

/** Counts are sums; each instance has its `node`. */
export async function allInstances(parts: InstancesParts, fnId: string): Promise<AllInstances> {
  const { nodeId, peers, here } = parts
  const asked = await askAll(peers, { method, head: { fnId } }, ({ head }) => instancesFrom(head))
  const own = { node: nodeId, value: here(fnId) }
  const answers = [own, ...asked.answers].toSorted((a, b) => a.node - b.node)
  const sum = (name: keyof Counts) => answers.reduce((total, { value }) => total + value[name], 0)
  return {
    total: {
      ...{ waiting: sum('waiting'), starting: sum('starting') },
      ...{ idle: sum('idle'), busy: sum('busy'), paused: sum('paused') },
      instances: answers.flatMap(({ node, value }) =>
        value.instances.map(instance => ({ ...instance, node })),
      ),
    },
    nodes: answers.map(({ node }) => node),
    missing: asked.missing,
  }
}

function instancesFrom(head: unknown): FnInstances {
  const { instances, ...counts } = (head ?? {}) as FnInstances
  const isSound =
    countNames.every(name => Number.isSafeInteger(counts[name])) &&
    Array.isArray(instances) &&
    instances.every(instance => typeof instance === 'object')
  if (!isSound) throw new FndError('peer-outcome-unknown', { detail: 'it sent no instances' })
  return { ...counts, instances }
}
