/** Code deployed without an image: content-addressed bundles, streamed to and from their store. */
import { createHash } from 'node:crypto'
import { FndError } from '../../base/errors.ts'
import type { Bundles } from '../../cluster/files/bundle-port.ts'
import { bodyChunks } from '../../http/read-body.ts'
import type { BundleManifest } from '../../model/manifests/manifest.ts'
import { bundleFilesMax } from '../../model/objects.ts'
import type { WireBundle } from '../../wire/bundles.ts'
import { type AdminDeps, type WithAdminRequest, withAdminRequest } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export function hashFrom(parameter: unknown): string {
  if (typeof parameter === 'string' && /^sha256-[0-9a-f]{64}$/.test(parameter)) return parameter
  throw new FndError('bundle-hash-invalid', { field: 'hash' })
}

export function bundlesApi(deps: AdminDeps & { readonly bundles: Bundles }): RouteHandlers {
  const { bundles } = deps
  const { bundleBytesMax: bytesMax } = deps.config.limits
  const limits = { bytesMax, filesMax: bundleFilesMax }

  /** For a token of one app, the bundles of other apps do not exist. */
  const ownHashFrom = (parameter: unknown, request: Request): string => {
    const hash = hashFrom(parameter)
    if (!deps.guard.adminRequestOf(request).mayUseBundle(hash))
      throw new FndError('bundle-not-found')
    return hash
  }

  const mustFind = (hash: string): WireBundle => {
    const bundle = bundles.get(hash)
    if (bundle === undefined) throw new FndError('bundle-not-found')
    return bundleToWire(hash, bundle.manifest)
  }

  return {
    'PUT /fnd/v1/bundles/:hash': async ({ params, request }) => {
      const hash = hashFrom(params.hash)
      if (Number(request.headers.get('content-length') ?? 0) > bytesMax) {
        throw new FndError('bundle-too-large', { detail: `more than ${bytesMax} bytes` })
      }
      const own = withAdminRequest(deps, request)
      let isRead = false
      async function* chunks(): AsyncGenerator<Uint8Array> {
        isRead = true
        yield* bodyChunks(request)
      }
      const { manifest } = await bundles.put(hash, chunks(), limits)
      // The store reads nothing if it has the bundle, which may be another app's.
      if (!isRead && !own.adminRequest.mayUseBundle(hash)) {
        // A tree's hash covers only the root of its index.
        if (bundles.trees.has(hash)) throw new FndError('bundle-hash-mismatch')
        await checkHash(chunks(), hash, bytesMax)
      }
      await recordUpload(own, hash)
      return jsonResponse(bundleToWire(hash, manifest))
    },
    'GET /fnd/v1/bundles/:hash': ({ params, request }) =>
      jsonResponse(mustFind(ownHashFrom(params.hash, request))),
    'GET /fnd/v1/bundles/:hash/archive': async ({ params, request }) => {
      const tar = await bundles.tar(ownHashFrom(params.hash, request))
      if (tar === undefined) throw new FndError('bundle-not-found')
      return new Response(tar.chunks, { headers: { 'content-type': 'application/x-tar' } })
    },
    'HEAD /fnd/v1/bundles/:hash': async ({ params, request }) => {
      if (!(await bundles.confirm(ownHashFrom(params.hash, request))))
        throw new FndError('bundle-not-found')
      return new Response(null, { status: 200 })
    },
  }
}

/** The store has checked the manifest, and keeps it as it was uploaded. */
function bundleToWire(hash: string, manifest: object): WireBundle {
  return { hash, manifest: manifest as BundleManifest }
}

async function checkHash(chunks: AsyncIterable<Uint8Array>, hash: string, bytesMax: number) {
  const hasher = createHash('sha256')
  let bytes = 0
  for await (const chunk of chunks) {
    bytes += chunk.length
    if (bytes > bytesMax) throw new FndError('bundle-too-large')
    hasher.update(chunk)
  }
  if (`sha256-${hasher.digest('hex')}` !== hash) throw new FndError('bundle-hash-mismatch')
}

/** With a token for one app, this also lets that app run the bundle. */
export async function recordUpload(
  { adminRequest, clock }: WithAdminRequest<AdminDeps>,
  hash: string,
) {
  const { app } = adminRequest
  if (app === undefined) return void (await adminRequest.record({ object: hash }))
  await adminRequest.propose({ type: 'bundle.upload', app, hash, atMs: clock.nowMs() })
}
