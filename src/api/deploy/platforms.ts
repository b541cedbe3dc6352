/** Tells a deploy which native code the nodes can load. */
import { ownPlatform } from '../../base/own-platform.ts'
import * as is from '../../base/shape.ts'
import { inBody, nothing } from '../../cluster/link/formats.ts'
import { joinLists, type PeerEndpoint, PeerMethod } from '../../cluster/link/peer-method.ts'
import type { NodePlatform } from '../../wire/bundles.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export function platformsApi(
  ofAllNodes: (query: object) => Promise<NodePlatform[]>,
): RouteHandlers {
  const list = async () => {
    const byText = new Map((await ofAllNodes({})).map(one => [JSON.stringify(one), one]))
    return jsonResponse({ items: [...byText.values()] })
  }
  return {
    'GET /fnd/v1/platforms': list,
  }
}

const platformMethod = new PeerMethod('node.platform', {
  request: nothing({}),
  response: inBody(is.array(is.object({ os: is.text, cpu: is.text, libc: is.text }))),
})

/** Serves this node's platform, and returns a function that lists those of all nodes. */
export function sharePlatform(endpoint: PeerEndpoint): () => Promise<NodePlatform[]> {
  const gather = platformMethod.share(endpoint, () => [ownPlatform()])
  return () => gather().then(joinLists)
}
