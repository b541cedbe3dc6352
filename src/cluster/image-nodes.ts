/** Finds the nodes whose daemons can run an image. */
import * as is from '../base/shape.ts'
import type { ExecParts } from '../exec/parts.ts'
import { fitsImage } from '../model/images/stored-image.ts'
import { inHead, nothing } from './link/formats.ts'
import { PeerMethod } from './link/peer-method.ts'
import type { ClusterParts } from './parts.ts'

const daemonMethod = new PeerMethod('node.daemon', {
  request: nothing({}),
  response: inHead(is.text),
})

/** The result lists this node first. If no node fits it lists all, whose errors then say why. */
export function shareDaemons(
  cluster: ClusterParts,
  exec: ExecParts,
): (architecture: string) => Promise<readonly number[]> {
  const gather = daemonMethod.share(cluster, () => exec.docker.engine.architecture)
  return async architecture => {
    const daemons = new Map((await gather()).responses.map(({ node, value }) => [node, value]))
    const connected = cluster.peers.states().filter(({ isConnected }) => isConnected)
    const all = [cluster.nodeId, ...connected.map(({ id }) => id)]
    const fitting = all.filter(node => fitsImage(daemons.get(node), architecture))
    return fitting.length > 0 ? fitting : all
  }
}
