/** What a node does about its own data directory being a clone or an older copy. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { StartError } from '../../../base/errors.ts'
import { replaceFile } from '../../../base/files/fsync.ts'
import { isSystemError } from '../../../linux/errors.ts'
import { unlessDamaged } from '../../../store/bundles/compare.ts'
import type { Store } from '../../../store/replica.ts'
import { type ClusterCa, clusterDir, startsName } from '../../join/ca.ts'
import { connectionInfoOf } from '../../link/connection.ts'
import { parseEndpoint } from '../../link/hello.ts'
import { connectTls } from '../../link/transport.ts'
import { markSuperseded } from '../../recovery/markers.ts'
import { clonedMessage } from './copied-directory.ts'

const probeMsMax = 1000

/**
 * Counts this start. Peers remember the count, and so notice an older copy. Undefined if the count
 * is not known to be right, which must not make the node look like one.
 */
export function countStart(dataDir: string): number | undefined {
  const path = join(clusterDir(dataDir), startsName)
  const text = unlessDamaged(() => readFileSync(path, 'utf8'))
  // The count is stored twice. Without one it begins at the time, which is above any earlier count.
  const stored = /^(\d{1,15}) \1\n$/.exec(text ?? '')?.[1]
  const starts = stored === undefined ? Date.now() : Number(stored) + 1
  try {
    replaceFile(path, `${starts} ${starts}\n`)
    return starts
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return undefined
  }
}

/** Rejects with `StartError` if this node responds at its last address. It must not listen yet. */
export async function throwIfRunningElsewhere(
  { identity, state }: Store,
  ca: ClusterCa,
  ownAddress: string,
): Promise<void> {
  const { clusterId, nodeId } = identity
  const address = state.node(nodeId)?.peerAddress ?? ownAddress
  const endpoint = parseEndpoint(address, 0)
  if (address === ownAddress || endpoint === undefined || state.nodes().length < 2) return
  const { credentials } = ca
  const found = await connectTls({
    ...endpoint,
    credentials,
    timeoutMs: probeMsMax,
    check: () => undefined,
  })
  if (!found.ok) return
  const { name } = connectionInfoOf(found.link)
  found.link.destroy()
  if (name?.clusterId === clusterId && name.nodeId === nodeId) {
    throw new StartError(clonedMessage(nodeId, address))
  }
}

/** Keeps the directory from starting again: under another leader nothing would show the loss. */
export async function markRolledBack(dataDir: string, message: string): Promise<StartError> {
  await markSuperseded(dataDir, message).catch(cause => {
    if (!isSystemError(cause)) throw cause
  })
  return new StartError(message)
}
