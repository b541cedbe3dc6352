/** Finds the files that are on their way into a volume, and so in none of its snapshots. */

import * as is from '../base/shape.ts'
import { inHead, nothing } from '../cluster/link/formats.ts'
import { type PeerEndpoint, PeerMethod } from '../cluster/link/peer-method.ts'
import { volumesWithRescuedFiles } from '../volumes/outside/rescued-sets.ts'

export interface WaitingFiles {
  readonly volumeId: string
  readonly node: number
}

const method = new PeerMethod('backup.waiting-files', {
  request: nothing(),
  response: inHead(is.object({ volumeIds: is.array(is.text) })),
  timeoutMs: 5000,
})

/**
 * A node that does not respond counts as having none. Otherwise every backup would be incomplete
 * while any node is down, although such files exist only just after a path was added.
 */
export function shareWaitingFiles(
  endpoint: PeerEndpoint,
  dataDir: string,
): () => Promise<WaitingFiles[]> {
  const gather = method.share(endpoint, () => ({ volumeIds: volumesWithRescuedFiles(dataDir) }))
  return async () => {
    const { responses } = await gather()
    return responses.flatMap(({ node, value }) =>
      value.volumeIds.map(volumeId => ({ volumeId, node })),
    )
  }
}
