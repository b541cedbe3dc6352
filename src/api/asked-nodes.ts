/** Response headers that name the nodes which answered, and those which did not. */
import type { NodeId } from '../raft/types.ts'

export const nodesHeader = 'fnd-nodes'
export const missingNodesHeader = 'fnd-missing-nodes'

export interface AskedNodes {
  readonly nodes: readonly NodeId[]
  readonly missing: readonly NodeId[]
}

export function askedNodesHeaders({ nodes, missing }: AskedNodes): Record<string, string> {
  return {
    [nodesHeader]: nodes.join(', '),
    ...(missing.length === 0 ? {} : { [missingNodesHeader]: missing.join(', ') }),
  }
}
