/** Container images, and the credentials of their registries. */
import { t } from 'elysia'
import { appParams, idParameter, listOf, optional, updatedAtSchema, wireObject } from './fields.ts'
import { group, type Json, json, jsonLines, noBody } from './route.ts'

const imagesSchema = () =>
  t.Object(
    {
      images: t.Number({ description: 'Images that fnd pulled, and has not removed.' }),
      bytes: t.Number({
        description: 'Their total size. A shared layer counts once for each image.',
      }),
      removed: t.Number({
        description: 'Images removed to free disk space since the node started.',
      }),
      pulls: t.Array(
        t.Object(
          {
            image: t.String(),
            started_at: t.String(),
            layers: t.Number(),
            layers_done: t.Number(),
            bytes: t.Number({
              description: 'Total size of the layers whose size is known so far.',
            }),
            bytes_done: t.Number(),
          },
          { description: 'A pull in progress.' },
        ),
      ),
    },
    { title: 'Images', description: 'Images on this node.' },
  )

const prepareBody = wireObject(
  {
    app_id: t.String({ description: 'The app whose credentials are used; empty for none.' }),
    image: t.String({ description: 'A reference, as `docker pull` takes it.' }),
    pull: t.Optional(
      t.String({
        description:
          '`missing`, `always` or `never`. By default the image is pulled, unless it exists only ' +
          'locally.',
      }),
    ),
    local_digest: t.Optional(
      t.String({
        pattern: '^sha256:[0-9a-f]{64}$',
        description:
          "The digest of the client's image of this name. If the registry lacks it, nothing is " +
          'pulled, and the result is `image-not-pushed`.',
      }),
    ),
    store: t.Optional(t.Boolean({ description: "Copy the image into the cluster's files." })),
    volumes: t.Optional(t.Array(t.String(), { description: 'The paths of its volume.' })),
    may_be_service: t.Optional(
      t.Boolean({ description: 'Report any other `VOLUME` instead of refusing the image.' }),
    ),
  },
  'The image to pull.',
)

const pullEventSchema = () =>
  t.Union([
    t.Object({
      status: t.Literal('pulling'),
      layers: t.Number(),
      layers_done: t.Number(),
      bytes: t.Number(),
      bytes_done: t.Number(),
    }),
    t.Object({
      status: t.Literal('ready'),
      id: t.String(),
      digest: t.String(),
      is_local: t.Optional(t.Boolean({ description: 'Other nodes cannot pull it.' })),
      layers: t.Optional(t.String({ description: 'With `store`: the value for `fnd.io/layers`.' })),
      uncovered_volumes: t.Optional(t.Array(t.String())),
      ports: t.Optional(t.Array(t.Number(), { description: 'The TCP ports of its `EXPOSE`.' })),
      entrypoint: t.Optional(t.Array(t.String(), { description: 'Its `ENTRYPOINT`.' })),
      cmd: t.Optional(t.Array(t.String(), { description: 'Its `CMD`.' })),
    }),
    t.Object({ status: t.Literal('failed'), message: t.String(), code: t.String() }),
  ])
export type PullEvent = Json<typeof pullEventSchema>

const registrySchema = () =>
  t.Object(
    {
      host: t.String({ description: 'As in image names; `docker.io` for Docker Hub.' }),
      username: t.String({ description: 'Empty with an identity token.' }),
      updated_at: updatedAtSchema,
    },
    {
      title: 'Registry',
      description: 'A registry for which an app has credentials. Passwords are never returned.',
    },
  )
export type WireRegistry = Json<typeof registrySchema>

const registryBody = wireObject(
  {
    username: t.Optional(t.String()),
    password: optional('A password or an access token.'),
    identity_token: optional('The token from `docker login`. Replaces username and password.'),
  },
  'Credentials of a registry.',
)
export type RegistryInput = typeof registryBody.static

const registryParams = t.Object({
  app_id: idParameter('Id of the app'),
  host: idParameter('`host` or `host:port`; `docker.io` for Docker Hub'),
})

export const imageRoutes = {
  ...group({ tag: 'Images' })({
    'GET /fnd/v1/images': {
      summary: 'Get image statistics of this node',
      description: 'Returns the number of cached images, and the pulls in progress.',
      response: json(imagesSchema, 'The images'),
    },
    'POST /fnd/v1/images/prepare': {
      summary: 'Pull an image',
      description:
        'Streams one JSON object a line: `{"status":"pulling", layers, layers_done, bytes, ' +
        'bytes_done}` during the pull, then `{"status":"ready", id, digest}` or ' +
        '`{"status":"failed", message, code}`. `digest` is the value for `fnd.io/digest`; for ' +
        'an image that exists only locally, it is the image id.',
      note: 'It uses the credentials of `app_id`.',
      body: prepareBody,
      response: jsonLines(pullEventSchema, 'Progress and result'),
      errors: [400, 404],
    },
  }),
  ...group({ tag: 'Images', isReplicated: true })({
    'GET /fnd/v1/apps/:app_id/registries': {
      summary: 'List the registries that an app has credentials for',
      description: 'Returns hosts and usernames.',
      params: appParams,
      response: json(listOf(registrySchema), 'The registries, sorted by host'),
      errors: [404],
    },
    'GET /fnd/v1/apps/:app_id/registries/:host': {
      summary: 'Check whether an app has credentials for a registry',
      description: 'Returns the host and the username.',
      params: registryParams,
      response: json(registrySchema, 'The app has credentials'),
      errors: [400, 404],
    },
    'PUT /fnd/v1/apps/:app_id/registries/:host': {
      summary: 'Set the credentials of an app for a registry',
      description: 'Replaces earlier credentials. They are stored encrypted and never returned.',
      note: 'Send `username` and `password`, or `identity_token`.',
      params: registryParams,
      body: registryBody,
      response: json(registrySchema, 'Stored'),
      errors: [400, 404, 413],
    },
    'DELETE /fnd/v1/apps/:app_id/registries/:host': {
      summary: 'Remove the credentials of an app for a registry',
      description: "Later pulls from that registry use the node's own credentials, if any.",
      params: registryParams,
      response: noBody('Deleted'),
      errors: [400, 404],
    },
  }),
}
