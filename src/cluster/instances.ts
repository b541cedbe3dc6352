/** Collects a function's instances from all nodes; each node knows only its own. */
import { FndError } from '../base/errors.ts'
import type { NodeId } from '../raft/core/types.ts'
import { broadcast } from './broadcast.ts'
import { fieldOf } from './files/stream.ts'
import type { PeerHandlers, Peers } from './link/types.ts'

const countNames = ['waiting', 'starting', 'idle', 'busy', 'paused'] as const

type Counts = Readonly<Record<(typeof countNames)[number], number>>

/** One function's instances, in the shape of the API response. */
export interface FnInstances extends Counts {
  readonly instances: readonly object[]
  /** A file that a web service wrote, which looks like data and will not be kept. */
  readonly data_file?: string | undefined
}

export interface AllInstances {
  readonly total: FnInstances
  readonly nodes: readonly NodeId[]
  readonly missing: readonly NodeId[]
}

interface InstanceSource {
  readonly localInstances: (fnId: string) => FnInstances
}

export interface InstancesDeps extends InstanceSource {
  readonly nodeId: NodeId
  readonly peers: Pick<Peers, 'call' | 'states'>
}

const method = 'fn.instances'

/** Peer handlers that report this node's instances. */
export function instanceHandlers({ localInstances }: InstanceSource): PeerHandlers['calls'] {
  return {
    [method]: async ({ head }) => {
      const fnId = fieldOf(head, 'fnId')
      if (typeof fnId !== 'string') throw new FndError('invalid-field', { field: 'fnId' })
      return { head: localInstances(fnId) }
    },
  }
}

/** Counts are sums; each instance has its `node`. */
export async function collectInstances(deps: InstancesDeps, fnId: string): Promise<AllInstances> {
  const { nodeId, peers, localInstances } = deps
  const remote = await broadcast(peers, { method, head: { fnId } }, ({ head }) =>
    parseInstances(head),
  )
  const local = { node: nodeId, value: localInstances(fnId) }
  const responses = [local, ...remote.responses].toSorted((a, b) => a.node - b.node)
  const sum = (name: keyof Counts) => responses.reduce((total, { value }) => total + value[name], 0)
  return {
    total: {
      waiting: sum('waiting'),
      starting: sum('starting'),
      idle: sum('idle'),
      busy: sum('busy'),
      paused: sum('paused'),
      data_file: responses.find(({ value }) => value.data_file)?.value.data_file,
      instances: responses.flatMap(({ node, value }) =>
        value.instances.map(instance => ({ ...instance, node })),
      ),
    },
    nodes: responses.map(({ node }) => node),
    missing: remote.missing,
  }
}

function parseInstances(head: unknown): FnInstances {
  const { instances, ...counts } = (head ?? {}) as FnInstances
  const isValid =
    countNames.every(name => Number.isSafeInteger(counts[name])) &&
    Array.isArray(instances) &&
    instances.every(instance => typeof instance === 'object')
  if (!isValid) throw new FndError('peer-outcome-unknown', { detail: 'malformed instance list' })
  return { ...counts, instances }
}
