/** The Redis of each app. */
import { t } from 'elysia'
import { appParams, optional } from './fields.ts'
import { bytes, group, type Json, json } from './route.ts'

const reportSchema = () =>
  t.Object({
    address: t.String({ description: 'The loopback address of the receiving node.' }),
    keys: t.Nullable(t.Number({ description: 'In all databases. Null without a leader.' })),
    bytes: t.Number(),
    bytes_max: t.Number(),
    connections: t.Number({ description: 'On all reachable nodes.' }),
    channels: t.Number({ description: 'Channels and patterns that have subscribers.' }),
    not_connected: t.Array(t.Object({ fn: t.String(), reason: t.String() }), {
      description: 'Functions of the app that do not get a URL of this Redis.',
    }),
  })

export type RedisReport = Json<typeof reportSchema>

const redisSchema = () =>
  t.Union(
    [
      t.Object({
        enabled: t.Literal(false),
        kept_keys: t.Optional(
          t.Nullable(
            t.Number({
              description: 'The keys that return with Redis, if any. Null without a leader.',
            }),
          ),
        ),
      }),
      t.Object({ enabled: t.Literal(true), ...reportSchema().properties }),
    ],
    { title: 'Redis', description: "An app's Redis." },
  )
export type WireRedis = Json<typeof redisSchema>

const redisUrlSchema = () =>
  t.Object(
    {
      url: t.String({ description: 'With TLS if the node has such a listener, else `local_url`.' }),
      local_url: t.String({ description: "For programs on the node's machine." }),
    },
    {
      title: 'RedisUrl',
      description: "The receiving node's URLs, which contain the app's password.",
    },
  )
export type RedisUrls = Json<typeof redisUrlSchema>

const redisUsageSchema = () =>
  t.Object(
    {
      count: t.Number({ description: 'The number of all apps with Redis.' }),
      items: t.Array(
        t.Object({
          app_id: t.String(),
          app: t.String(),
          keys: t.Nullable(t.Number({ description: 'In all databases. Null without a leader.' })),
          bytes: t.Number(),
          bytes_max: t.Number(),
          connections: t.Number(),
        }),
      ),
    },
    { title: 'RedisUsage', description: 'The apps that have Redis, the largest first.' },
  )
export type WireRedisUsage = Json<typeof redisUsageSchema>

export const redisRoutes = {
  ...group({ tag: 'Apps', isReplicated: true })({
    'GET /fnd/v1/apps/:app_id/redis': {
      summary: "Describe an app's Redis",
      description: 'Never contains the password.',
      params: appParams,
      response: json(redisSchema, 'The current state'),
      errors: [404, 409],
    },
    'PUT /fnd/v1/apps/:app_id/redis': {
      summary: 'Enable Redis',
      description: 'Idempotent. Running instances are replaced.',
      params: appParams,
      response: json(redisSchema, 'The current state'),
      errors: [404, 409],
    },
    'DELETE /fnd/v1/apps/:app_id/redis': {
      summary: 'Disable Redis',
      description: 'Deletes all keys. Running instances are replaced.',
      params: appParams,
      query: t.Object({ keep_keys: optional('With true, the keys stay until Redis is enabled') }),
      response: json(redisSchema, 'The current state'),
      errors: [404, 409],
    },
    'GET /fnd/v1/apps/:app_id/redis/url': {
      summary: 'Get the Redis URL',
      description: 'Contains the password.',
      note: 'It is the URL of the receiving node.',
      params: appParams,
      response: json(redisUrlSchema, 'The URLs'),
      errors: [404, 409],
    },
    'POST /fnd/v1/apps/:app_id/redis/flush': {
      summary: 'Delete all keys',
      description: 'It empties every database. Connections stay open.',
      params: appParams,
      response: json(redisSchema, 'The current state'),
      errors: [404, 409],
    },
    'POST /fnd/v1/apps/:app_id/redis/commands': {
      summary: 'Run Redis commands',
      description:
        'The body is a pipeline in RESP2, of up to 10,000 commands and 80 MiB. Commands that ' +
        'block or need a connection, such as `MULTI`, are refused. The response ends early after ' +
        'about 1 MiB; the commands without a reply have then not run. Each request begins in ' +
        'database 0, and `SELECT` holds until its end.',
      params: appParams,
      isRaw: true,
      rawBody: { type: 'application/octet-stream', schema: () => t.String(), isOptional: true },
      response: bytes('application/octet-stream', 'The replies, in RESP2'),
      errors: [400, 404, 409, 413],
    },
    'POST /fnd/v1/apps/:app_id/redis/rotate': {
      summary: 'Replace the Redis password',
      description: 'Closes all connections. Running instances are replaced.',
      params: appParams,
      response: json(redisSchema, 'The current state'),
      errors: [404, 409],
    },
  }),
  ...group({ tag: 'Apps', isCounted: false })({
    'GET /fnd/v1/redis': {
      summary: 'List the Redis usage of each app',
      note: 'Returns the keys, bytes and connections of the `limit` largest apps.',
      query: t.Object({ limit: optional('Apps to return, up to 1000; 50 by default') }),
      response: json(redisUsageSchema, 'The usage'),
      errors: [400, 503],
    },
  }),
}
