/** Tells a deploy which native code the nodes can load. */
import { Elysia } from 'elysia'
import * as is from '../../base/shape.ts'
import { inBody, nothing } from '../../cluster/link/formats.ts'
import { joinLists, type PeerEndpoint, PeerMethod } from '../../cluster/link/peer-method.ts'
import { jsonResponse } from '../objects/json.ts'
import { responses, adminSecurity as security } from '../openapi-parts.ts'

interface NodePlatform {
  readonly os: string
  readonly cpu: string
  readonly libc: string
}

let own: NodePlatform | undefined

export function ownPlatform(): NodePlatform {
  if (own === undefined) {
    const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } }
    const libc = header.glibcVersionRuntime === undefined ? 'musl' : 'glibc'
    own = { os: process.platform, cpu: process.arch, libc }
  }
  return own
}

export function platformsApi(ofAllNodes: (query: object) => Promise<NodePlatform[]>) {
  const list = async () => {
    const byText = new Map((await ofAllNodes({})).map(one => [JSON.stringify(one), one]))
    return jsonResponse({ items: [...byText.values()] })
  }
  const content = { 'application/json': { schema: { type: 'object' as const } } }
  return new Elysia().get('/fnd/v1/platforms', list, {
    detail: {
      tags: ['Bundles'],
      security,
      summary: 'List the platforms of the nodes',
      description: 'Each distinct `os`, `cpu` and `libc` of the nodes that respond.',
      responses: responses({ 200: { description: 'The platforms, as `items`', content } }),
    },
  })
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
