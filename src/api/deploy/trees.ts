/** Uploads of a web service's bundle, file by file. */

import { Elysia, t } from 'elysia'
import type { Bundles } from '../../cluster/files/bundle-port.ts'
import { bodyChunks } from '../../http/read-body.ts'
import { holdConnection } from '../../http/server/request.ts'
import { treeFilesMax } from '../../model/objects.ts'
import type { Frames } from '../../store/bundles/trees/frames.ts'
import type { TreeProofs } from '../access/tree-proofs.ts'
import { type AdminDeps, withVisit } from '../admin.ts'
import { jsonResponse } from '../objects/json.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'
import { hashFrom, hashParams, recordUpload } from './bundles.ts'

export const treeLimitsSchema = t.Object(
  { bytes_max: t.Integer(), files_max: t.Integer() },
  { description: 'The limits of a tree.' },
)

export const missingObjectsSchema = t.Object(
  {
    missing: t.Array(t.String(), { description: 'The ids of the objects to send next.' }),
    missing_bytes: t.Integer({ description: 'The size of all files that are missing.' }),
  },
  { description: 'What the server lacks of a tree.' },
)

const tags = ['Bundles']

const limitsRoute = {
  detail: {
    tags,
    security,
    summary: 'Get the limits of a tree',
    description: 'Fails while a node of the cluster is too old to store trees.',
    responses: responses({ 200: json('TreeLimits', 'The limits') }, 409, 503),
  },
}

const uploadRoute = {
  parse: 'none' as const,
  params: hashParams,
  detail: {
    tags,
    security,
    summary: 'Upload objects of a tree',
    description:
      'Begin with an empty body, then send the objects that each response names. When none is ' +
      'missing, a majority of the voters has the bundle on disk.',
    requestBody: {
      content: { 'application/octet-stream': { schema: { type: 'string' as const } } },
    },
    responses: responses({ 200: json('MissingObjects', 'Stored') }, 400, 409, 413, 503),
  },
}

export function treesApi(deps: AdminDeps & { readonly bundles: Bundles }) {
  const { bundles } = deps
  const limits = { bytesMax: deps.config.limits.bundleBytesMax, filesMax: treeFilesMax }
  let proofs: Promise<TreeProofs> | undefined
  const receive = async (app: string | undefined, hash: string, frames: Frames) => {
    const own = app === undefined ? undefined : deps.state.bundlesOfApp(app)
    if (app === undefined || own?.has(hash) !== false) return bundles.putTree(hash, frames, limits)
    proofs ??= import('../access/tree-proofs.ts').then(
      ({ TreeProofs }) => new TreeProofs(bundles.trees, limits),
    )
    const unproven = await (await proofs).receive(app, own, hash, frames)
    return unproven.ids.length > 0 ? unproven : bundles.putTree(hash, [], limits)
  }
  return new Elysia()
    .get(
      '/fnd/v1/trees',
      async () => {
        await bundles.checkTreeSupport?.()
        return jsonResponse({ bytes_max: limits.bytesMax, files_max: limits.filesMax })
      },
      limitsRoute,
    )
    .post(
      '/fnd/v1/trees/:hash',
      async ({ params, request }) => {
        const hash = hashFrom(params.hash)
        await bundles.checkTreeSupport?.()
        async function* frames(): AsyncGenerator<Uint8Array> {
          yield* bodyChunks(request)
          // Building and replicating a large tree outlasts the idle timeout.
          holdConnection(request)
        }
        const own = withVisit(deps, request)
        const { ids, bytes } = await receive(own.visit.app, hash, frames())
        if (ids.length === 0) await recordUpload(own, hash)
        return jsonResponse({ missing: ids, missing_bytes: bytes })
      },
      uploadRoute,
    )
}
