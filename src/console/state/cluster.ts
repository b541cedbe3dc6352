/** The cluster's status, nodes and active functions, which the shell loads for all views. */

import { createContext } from 'preact'
import { useContext } from 'preact/hooks'
import type { WireFnMatch } from '../../wire/functions.ts'
import type { WireTop } from '../../wire/history.ts'
import type { WireLogLine } from '../../wire/logs.ts'
import type { WireApp } from '../../wire/objects.ts'
import type { WireNodes } from '../../wire/operations/cluster.ts'
import type { WireStatus } from '../../wire/operations/status.ts'
import type { WireService } from '../../wire/services.ts'
import { ApiError, api } from './api.ts'
import { type Query, useQuery } from './query.ts'
import { identity } from './session.ts'

export interface Cluster {
  readonly status: Query<WireStatus>
  readonly nodes: Query<WireNodes>
  /** The figures of the last 15 minutes. */
  readonly top: Query<WireTop>
  readonly services: readonly WireService[]
}

export const ClusterContext = createContext<Cluster>({
  status: {},
  nodes: {},
  top: {},
  services: [],
})

export function useCluster() {
  const cluster = useContext(ClusterContext)
  const nodes = cluster.nodes.data?.items ?? []
  const nodeName = (id: number | undefined) => {
    const name = nodes.find(node => node.id === id)?.name
    if (name === undefined) return id === undefined ? '' : `node ${id}`
    return nodes.filter(node => node.name === name).length > 1 ? `${name}#${id}` : name
  }
  const services = cluster.services
  // Many servers write their ordinary log to stderr, so only that of a handler is marked.
  const streamClassOf = ({ stream, fn_id: fnId }: WireLogLine) => {
    if (stream !== 'stderr' || cluster.status.data === undefined) return ''
    return services.some(one => one.fn_id === fnId && one.is_service) ? '' : 'stderr'
  }
  return {
    ...cluster,
    services,
    warnings: cluster.status.data?.cluster.warnings ?? [],
    nodeName,
    streamClassOf,
    hasQuorum: cluster.status.data?.cluster.health !== 'no-quorum',
  }
}

/** Looks up `app/function`. A name that does not exist is a 404. */
export function useFnNamed(name: string | undefined): Query<WireFnMatch> {
  const { data, error } = useQuery(
    name ? api('GET /fnd/v1/fns/search', { query: { name } }) : undefined,
  )
  if (data?.count !== 0) return { data: data?.items[0], error }
  return {
    error: new ApiError(404, 'fn-not-found', `There is no service or function named ${name}.`),
  }
}

/** A name that does not exist, or that the token may not see, is a 404. */
export function useAppNamed(name: string | undefined): Query<WireApp> {
  const own = identity.value?.app
  // Each request for another app would add a refusal to the audit log.
  const isForeign = Boolean(name && own && name !== own)
  const { data, error } = useQuery(
    name && !isForeign ? api('GET /v2/apps', { query: { name } }) : undefined,
  )
  if (!isForeign && data?.items.length !== 0) return { data: data?.items[0], error }
  const message = isForeign
    ? `Your token is limited to the app ${own}.`
    : `There is no app named ${name}.`
  return { error: new ApiError(404, 'app-not-found', message) }
}
