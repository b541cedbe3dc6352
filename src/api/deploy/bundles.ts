/** Code deployed without an image: content-addressed bundles, streamed to and from their store. */

import { createHash } from 'node:crypto'
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import type { Bundles } from '../../cluster/files/bundle-port.ts'
import { bodyChunks } from '../../http/read-body.ts'
import { bundleFilesMax } from '../../model/objects.ts'
import { type AdminDeps, type WithVisit, withVisit } from '../admin.ts'
import { jsonResponse } from '../objects/json.ts'
import { idParameter } from '../objects/schemas.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'

export const bundleSchema = t.Object(
  {
    hash: t.String({ description: '`sha256-` and 64 hex digits.' }),
    manifest: t.Object(
      {},
      { additionalProperties: true, description: 'What to run and how: its `fnd.json`.' },
    ),
  },
  { description: 'Code that functions with the image `bundle:<hash>` run.' },
)

export const hashParams = t.Object({ hash: idParameter('`sha256-` and 64 hex digits') })
const tags = ['Bundles']

export function hashFrom(parameter: unknown): string {
  if (typeof parameter === 'string' && /^sha256-[0-9a-f]{64}$/.test(parameter)) return parameter
  throw new FndError('bundle-hash-invalid', { field: 'hash' })
}

const putRoute = {
  parse: 'none' as const,
  params: hashParams,
  detail: {
    tags,
    security,
    summary: 'Upload a bundle',
    description:
      'The body is the archive, whose SHA-256 must match `hash`. Idempotent. In a cluster, the ' +
      'response is sent once a majority of the voters has the bundle on disk.',
    requestBody: {
      required: true,
      content: { 'application/octet-stream': { schema: { type: 'string' as const } } },
    },
    responses: responses({ 200: json('Bundle', 'Stored') }, 400, 413, 503),
  },
}

const getRoute = {
  params: hashParams,
  detail: {
    tags,
    security,
    summary: 'Describe a bundle',
    description: 'Returns its manifest, not its content.',
    responses: responses({ 200: json('Bundle', 'The bundle') }, 400, 404),
  },
}

const archiveRoute = {
  params: hashParams,
  detail: {
    tags,
    security,
    summary: 'Download a bundle',
    description: 'The archive as it was uploaded, or one of the files of a tree.',
    responses: responses({ 200: { description: 'A tar file' } }, 400, 404, 503),
  },
}

const headRoute = {
  params: hashParams,
  detail: {
    tags,
    security,
    summary: 'Check whether a bundle exists',
    description: 'A deploy skips the upload if this node and a majority of the voters have it.',
    responses: responses({ 200: { description: 'It exists' } }, 400, 404, 503),
  },
}

export function bundlesApi(deps: AdminDeps & { readonly bundles: Bundles }) {
  const { bundles } = deps
  const { bundleBytesMax: bytesMax } = deps.config.limits
  const limits = { bytesMax, filesMax: bundleFilesMax }

  /** For a token of one app, the bundles of other apps do not exist. */
  const ownHashFrom = (parameter: unknown, request: Request): string => {
    const hash = hashFrom(parameter)
    if (!deps.guard.visitOf(request).mayUseBundle(hash)) throw new FndError('bundle-not-found')
    return hash
  }

  const mustFind = (hash: string): object => {
    const bundle = bundles.get(hash)
    if (bundle === undefined) throw new FndError('bundle-not-found')
    return { hash, manifest: bundle.manifest }
  }

  return new Elysia()
    .put(
      '/fnd/v1/bundles/:hash',
      async ({ params, request }) => {
        const hash = hashFrom(params.hash)
        if (Number(request.headers.get('content-length') ?? 0) > bytesMax) {
          throw new FndError('bundle-too-large', { detail: `more than ${bytesMax} bytes` })
        }
        const own = withVisit(deps, request)
        let isRead = false
        async function* chunks(): AsyncGenerator<Uint8Array> {
          isRead = true
          yield* bodyChunks(request)
        }
        const { manifest } = await bundles.put(hash, chunks(), limits)
        // The store reads nothing if it has the bundle, which may be another app's.
        if (!isRead && !own.visit.mayUseBundle(hash)) {
          // A tree's hash covers only the root of its index.
          if (bundles.trees.has(hash)) throw new FndError('bundle-hash-mismatch')
          await checkHash(chunks(), hash, bytesMax)
        }
        await recordUpload(own, hash)
        return jsonResponse({ hash, manifest })
      },
      putRoute,
    )
    .get(
      '/fnd/v1/bundles/:hash',
      ({ params, request }) => jsonResponse(mustFind(ownHashFrom(params.hash, request))),
      getRoute,
    )
    .get(
      '/fnd/v1/bundles/:hash/archive',
      async ({ params, request }) => {
        const tar = await bundles.tar(ownHashFrom(params.hash, request))
        if (tar === undefined) throw new FndError('bundle-not-found')
        return new Response(tar.chunks, { headers: { 'content-type': 'application/x-tar' } })
      },
      archiveRoute,
    )
    .head(
      '/fnd/v1/bundles/:hash',
      async ({ params, request }) => {
        if (!(await bundles.confirm(ownHashFrom(params.hash, request))))
          throw new FndError('bundle-not-found')
        return new Response(null, { status: 200 })
      },
      headRoute,
    )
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
export async function recordUpload({ visit, clock }: WithVisit<AdminDeps>, hash: string) {
  const { app } = visit
  if (app === undefined) return visit.record({ object: hash })
  await visit.propose({ type: 'bundle.upload', app, hash, atMs: clock.nowMs() })
}
