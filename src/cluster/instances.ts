/** Collects a function's instances from all nodes; each node knows only its own. */
import * as is from '../base/shape.ts'
import type { ExecParts } from '../exec/parts.ts'
import type { NodeId } from '../raft/core/types.ts'
import type { Store } from '../store/replica.ts'
import { inHead } from './link/formats.ts'
import { type PeerEndpoint, PeerMethod } from './link/peer-method.ts'

const isFnInstances = is.object({
  waiting: is.integer,
  starting: is.integer,
  idle: is.integer,
  busy: is.integer,
  paused: is.integer,
  /** A file that a web service wrote, which looks like data and will not be kept. */
  data_file: is.optional(is.text),
  instances: is.array(
    is.object({ id: is.text, pid: is.number, memory_bytes: is.nullable(is.number) }),
  ),
  serves_http: is.optional(is.boolean),
  connections: is.optional(is.count),
  restarts: is.optional(is.count),
  /** An age, because the nodes' clocks may differ. */
  lastExit: is.optional(is.object({ reason: is.text, ageMs: is.number })),
  workerBytes: is.optional(is.array(is.number)),
})

/** One function's instances on one node. Fields in snake case are those of the API response. */
export type FnInstances = is.Infer<typeof isFnInstances>
type Counts = Pick<FnInstances, 'waiting' | 'starting' | 'idle' | 'busy' | 'paused'>
/** What other parts of a node than its pool know about a function. */
export type FnFigures = Pick<FnInstances, 'connections' | 'restarts' | 'lastExit' | 'workerBytes'>

export interface AllInstances {
  readonly total: Omit<FnInstances, 'instances' | 'lastExit' | 'workerBytes'> & {
    readonly instances: (FnInstances['instances'][number] & { readonly node: NodeId })[]
  }
  readonly lastExit: FnInstances['lastExit']
  readonly workerBytes: readonly number[]
  readonly nodes: readonly NodeId[]
  readonly missing: readonly NodeId[]
}

const instancesMethod = new PeerMethod('fn.instances', {
  request: inHead(is.object({ fnId: is.text })),
  response: inHead(isFnInstances),
})

/** Serves this node's instances, and returns a function that lists those of all nodes. */
export function shareInstances(
  endpoint: PeerEndpoint,
  local: (fnId: string) => FnInstances,
): (fnId: string) => Promise<AllInstances> {
  const gather = instancesMethod.share(endpoint, ({ fnId }) => local(fnId))
  return async fnId => {
    const { responses, missing } = await gather({ fnId })
    const sorted = responses.toSorted((a, b) => a.node - b.node)
    const all = sorted.map(({ value }) => value)
    const total = {
      ...sumCounts(all),
      data_file: all.find(one => one.data_file)?.data_file,
      serves_http: all.find(one => one.serves_http !== undefined)?.serves_http,
      connections: all.reduce((sum, one) => sum + (one.connections ?? 0), 0),
      restarts: all.reduce((sum, one) => sum + (one.restarts ?? 0), 0),
      instances: sorted.flatMap(({ node, value }) =>
        value.instances.map(instance => ({ ...instance, node })),
      ),
    }
    const [lastExit] = all.flatMap(one => one.lastExit ?? []).sort((a, b) => a.ageMs - b.ageMs)
    const workerBytes = all.flatMap(one => one.workerBytes ?? [])
    return { total, lastExit, workerBytes, nodes: sorted.map(({ node }) => node), missing }
  }
}

export function localInstances(
  store: Store,
  { runner, invocations, driver }: ExecParts,
  fnId: string,
): FnInstances {
  const route = store.routes.fnById(fnId)
  const versions = runner.pool
    .knownSpecs()
    .filter(spec => spec.fnId === fnId && (spec.routeId || spec.isIsolated))
  const keys = [...(route ? [invocations.specOf(route)] : []), ...versions].map(spec => spec.key)
  const tcp = route && runner.pool.tcpPortsOf(invocations.specOf(route).key)
  return {
    serves_http: tcp && !tcp.refusesCalls,
    ...sumCounts(runner.pool.stats().fns.filter(one => keys.includes(one.key))),
    data_file: route && driver.records.dataFileOf(invocations.specOf(route)),
    instances: keys
      .flatMap(key => runner.pool.instancesOf(key))
      .map(({ id, pid, memoryBytes }) => ({ id, pid, memory_bytes: memoryBytes ?? null })),
  }
}

function sumCounts(all: readonly Counts[]): Counts {
  const sum = (name: keyof Counts): number => all.reduce((total, one) => total + one[name], 0)
  return {
    waiting: sum('waiting'),
    starting: sum('starting'),
    idle: sum('idle'),
    busy: sum('busy'),
    paused: sum('paused'),
  }
}
