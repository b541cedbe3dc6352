/** The cluster's status and nodes, which the shell loads for all views. */
import { createContext } from 'preact'
import { useContext } from 'preact/hooks'
import type { ClusterNode, FnMatch, List, Page, Status } from '../lib/wire.ts'
import { ApiError, url } from './api.ts'
import { type Query, useQuery } from './query.ts'

export interface Cluster {
  readonly status: Query<Status>
  readonly nodes: Query<List<ClusterNode>>
}

export const ClusterContext = createContext<Cluster>({ status: {}, nodes: {} })

export function useCluster() {
  const cluster = useContext(ClusterContext)
  const nodes = cluster.nodes.data?.items ?? []
  const nodeName = (id: number | undefined) => {
    const name = nodes.find(node => node.id === id)?.name
    if (name === undefined) return id === undefined ? '' : `node ${id}`
    return nodes.filter(node => node.name === name).length > 1 ? `${name}#${id}` : name
  }
  return { ...cluster, nodeName, hasQuorum: cluster.status.data?.cluster.health !== 'no-quorum' }
}

/** Looks up `app/function`. A name that does not exist is a 404. */
export function useFnNamed(name: string | undefined): Query<FnMatch> {
  const { data, error } = useQuery<Page<FnMatch>>(name && url('fns/search', { name }))
  if (data?.count !== 0) return { data: data?.items[0], error }
  return { error: new ApiError(404, 'fn-not-found', `There is no function named ${name}.`) }
}
