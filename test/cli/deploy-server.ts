/** A whole node behind a relay, which records the requests and the uploaded bundles. */
import { openServer } from '../api/access/server.ts'

export type DeployServer = Awaited<ReturnType<typeof openDeployServer>>

export async function openDeployServer() {
  const node = await openServer()
  const bundles = new Map<string, Uint8Array>()
  const requests: string[] = []
  const relay = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch(request) {
      const { method, headers } = request
      const { pathname, search } = new URL(request.url)
      requests.push(`${method} ${pathname}${search}`)
      const body = await request.bytes()
      const id = /^\/fnd\/v1\/bundles\/(.+)/.exec(pathname)?.[1]
      if (id !== undefined && method === 'PUT') bundles.set(id, body)
      // The node keeps the bundles of earlier tests, and each test must see its own uploads.
      const path = id !== undefined && !bundles.has(id) ? pathname.replace(id, unknownId) : pathname
      return fetch(node.url + path + search, { method, headers, ...(body.length > 0 && { body }) })
    },
  })
  const itemsOf = async (path: string) => (await node.ok(`GET /v2/${path}`)).items
  return {
    url: relay.url.origin,
    token: node.root,
    bundles,
    /** Every request so far, as `METHOD path`. */
    requests,
    /** The apps, and the functions and triggers of the first one. */
    async rows() {
      const apps = await itemsOf('apps')
      const ofApp = async (kind: string) => (apps[0] ? itemsOf(`${kind}?app_id=${apps[0].id}`) : [])
      return { apps, fns: await ofApp('fns'), triggers: await ofApp('triggers') }
    },
    async reset() {
      for (const { id } of await itemsOf('apps')) await node.ok(`DELETE /v2/apps/${id}`)
      bundles.clear()
      requests.length = 0
    },
    async close() {
      await relay.stop(true)
      await node.close()
    },
  }
}

const unknownId = `sha256-${'0'.repeat(64)}`
