/** Headers that list which nodes responded to a cluster-wide query, and which did not. */
import type { NodeId } from '../../raft/core/types.ts'

export const nodesHeader = 'fnd-nodes'
export const missingNodesHeader = 'fnd-missing-nodes'

export interface QueriedNodes {
  readonly nodes: readonly NodeId[]
  readonly missing: readonly NodeId[]
}

export function queriedNodesHeaders({ nodes, missing }: QueriedNodes): Record<string, string> {
  return {
    [nodesHeader]: nodes.join(', '),
    ...(missing.length === 0 ? {} : { [missingNodesHeader]: missing.join(', ') }),
  }
}
