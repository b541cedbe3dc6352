/** Uploads and downloads of code. */
import { t } from 'elysia'
import type { BundleManifest } from '../model/manifests/manifest.ts'
import { idParameter, listOf } from './fields.ts'
import { bytes, group, type Json, json, noBody } from './route.ts'

const bundleSchema = () =>
  t.Object(
    {
      hash: t.String({ description: '`sha256-` and 64 hex digits.' }),
      manifest: t.Unsafe<BundleManifest>(
        t.Object(
          {},
          { additionalProperties: true, description: 'What to run and how: its `fnd.json`.' },
        ),
      ),
    },
    { title: 'Bundle', description: 'Code that functions with the image `bundle:<hash>` run.' },
  )
export type WireBundle = Json<typeof bundleSchema>

const hashParams = t.Object({ hash: idParameter('`sha256-` and 64 hex digits') })

const treeLimitsSchema = () =>
  t.Object(
    { bytes_max: t.Integer(), files_max: t.Integer() },
    { title: 'TreeLimits', description: 'The limits of a tree.' },
  )

const missingObjectsSchema = () =>
  t.Object(
    {
      missing: t.Array(t.String(), { description: 'The ids of the objects to send next.' }),
      missing_bytes: t.Integer({ description: 'The size of all files that are missing.' }),
    },
    { title: 'MissingObjects', description: 'What the server lacks of a tree.' },
  )

const platformSchema = () =>
  t.Object(
    { os: t.String(), cpu: t.String(), libc: t.String() },
    { title: 'Platform', description: 'What decides which native code a node can load.' },
  )
export type NodePlatform = Json<typeof platformSchema>

export const bundleRoutes = {
  ...group({ tag: 'Bundles' })({
    'PUT /fnd/v1/bundles/:hash': {
      summary: 'Upload a bundle',
      description:
        'The body is the archive, whose SHA-256 must match `hash`. Idempotent. In a cluster, ' +
        'the response is sent once a majority of the voters has the bundle on disk.',
      note: 'See [Uploading over HTTP](file-formats.md#deploying-over-http).',
      params: hashParams,
      isRaw: true,
      rawBody: { type: 'application/octet-stream', schema: () => t.String() },
      response: json(bundleSchema, 'Stored'),
      errors: [400, 413, 503],
    },
    'GET /fnd/v1/bundles/:hash': {
      summary: 'Describe a bundle',
      description: 'Returns its manifest, not its content.',
      params: hashParams,
      response: json(bundleSchema, 'The bundle'),
      errors: [400, 404],
    },
    'GET /fnd/v1/bundles/:hash/archive': {
      summary: 'Download a bundle',
      description: 'The archive as it was uploaded, or one of the files of a tree.',
      params: hashParams,
      response: bytes('application/x-tar', 'A tar file'),
      errors: [400, 404, 503],
    },
    'HEAD /fnd/v1/bundles/:hash': {
      summary: 'Check whether a bundle exists',
      description: 'A deploy skips the upload if this node and a majority of the voters have it.',
      params: hashParams,
      statuses: [200],
      response: noBody('It exists'),
      errors: [400, 404, 503],
    },
    'GET /fnd/v1/trees': {
      summary: 'Get the limits of a tree',
      note: "A [tree](file-formats.md#trees) is a service's bundle, which is uploaded file by file.",
      response: json(treeLimitsSchema, 'The limits'),
      errors: [409, 503],
    },
    'POST /fnd/v1/trees/:hash': {
      summary: 'Upload objects of a tree',
      description:
        'Begin with an empty body, then send the objects that each response names. When none is ' +
        'missing, a majority of the voters has the bundle on disk.',
      params: hashParams,
      isRaw: true,
      rawBody: { type: 'application/octet-stream', schema: () => t.String(), isOptional: true },
      response: json(missingObjectsSchema, 'Stored'),
      errors: [400, 409, 413, 503],
    },
  }),
  ...group({ tag: 'Bundles', isCounted: false })({
    'GET /fnd/v1/platforms': {
      summary: 'List the platforms of the nodes',
      description: 'Each distinct `os`, `cpu` and `libc` of the nodes that respond.',
      note: 'A deploy checks [native addons](../topics/existing-code.md#native-addons) against these `items`.',
      response: json(listOf(platformSchema), 'The platforms, as `items`'),
    },
  }),
}
