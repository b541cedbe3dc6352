/** Finds the files that are on their way into a volume, and so in none of its snapshots. */

import * as is from '../base/shape.ts'
import { inHead, nothing } from '../cluster/link/formats.ts'
import { type PeerEndpoint, PeerMethod } from '../cluster/link/peer-method.ts'
import { writtenUploadsDir } from '../exec/docker/files/upload-claims.ts'
import { volumeNameOf, volumeSettings } from '../model/volumes/volume-settings.ts'
import type { Store } from '../store/replica.ts'
import { rescuedDir, volumesWithRescuedFiles } from '../volumes/outside/rescued-sets.ts'
import { waitingUploadsIn } from '../volumes/uploads/sets.ts'

export interface WaitingFiles {
  readonly volumeId: string
  readonly node: number
  /** Relative to that node's data directory. */
  readonly dir: string
}

const method = new PeerMethod('backup.waiting-files', {
  request: nothing(),
  response: inHead(
    is.object({ volumeIds: is.array(is.text), withUploads: is.optional(is.array(is.text)) }),
  ),
  timeoutMs: 5000,
})

/**
 * A node that does not respond counts as having none. Otherwise every backup would be incomplete
 * while any node is down, although such files exist only just after a path was added.
 */
export function shareWaitingFiles(
  endpoint: PeerEndpoint,
  store: Store,
  dataDir: string,
): () => Promise<WaitingFiles[]> {
  const gather = method.share(endpoint, () => ({
    volumeIds: volumesWithRescuedFiles(dataDir),
    withUploads: volumesWithUploads(store, dataDir),
  }))
  return async () => {
    const { responses } = await gather()
    return responses.flatMap(({ node, value }) => [
      ...value.volumeIds.map(volumeId => ({ volumeId, node, dir: rescuedDir })),
      ...(value.withUploads ?? []).map(volumeId => ({ volumeId, node, dir: writtenUploadsDir })),
    ])
  }
}

function volumesWithUploads({ routes, state }: Store, dataDir: string): string[] {
  const names = waitingUploadsIn(dataDir).flatMap(({ fnId, mounts }) => {
    const route = routes.fnById(fnId)
    const isWanted = volumeSettings(route?.fn.annotations).mounts.some(one => one.target in mounts)
    return route && isWanted ? volumeNameOf(route) : []
  })
  return state.volumes().flatMap(({ id, name }) => (names.includes(name) ? id : []))
}
