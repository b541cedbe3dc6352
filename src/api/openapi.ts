/** The OpenAPI document of a server, generated from the schemas and details of its routes. */

import { toOpenAPISchema } from '@elysiajs/openapi/openapi'
import { type AnyElysia, t } from 'elysia'
import { auditSchema } from './access/audit-routes.ts'
import { storedJoinTokenSchema, tokenBody, tokenSchema } from './access/join-token-routes.ts'
import {
  adminRotationBody,
  adminRotationSchema,
  keyRotationBody,
  keyRotationSchema,
} from './access/rotation-routes.ts'
import { accessTokenBody, accessTokenSchema, identitySchema } from './access/token-routes.ts'
import { leavingSchema } from './cluster/leave.ts'
import { statusSchema } from './cluster/node.ts'
import {
  approveBody,
  joinedSchema,
  leaderSchema,
  nodeListSchema,
  nodeSchema,
  pendingSchema,
  transferBody,
} from './cluster/nodes.ts'
import { routeSchema } from './cluster/route.ts'
import { scaleSchema } from './cluster/scale.ts'
import { linkSchema, sessionSchema } from './console/session-routes.ts'
import { bundleSchema } from './deploy/bundles.ts'
import { deployBody, deploySchema } from './deploy/deploys.ts'
import { imagesSchema, prepareBody } from './deploy/images.ts'
import { registryBody, registrySchema } from './deploy/registries.ts'
import { missingObjectsSchema, treeLimitsSchema } from './deploy/trees.ts'
import { trialSchema } from './deploy/trials.ts'
import { execBody, execInputBody, execOffsetSchema } from './functions/exec.ts'
import { redisSchema, redisUrlSchema } from './functions/redis.ts'
import { restartBody } from './functions/rollouts.ts'
import { secretSchema, secretsBody } from './functions/secrets.ts'
import { trafficBody, versionSchema } from './functions/versions.ts'
import { historySchema, topSchema } from './history/wire.ts'
import { fnMatchesSchema } from './inspection/search.ts'
import { testRequestBody, testResponseSchema } from './inspection/test-request.ts'
import { redisUsageSchema, usageSchema } from './inspection/usage.ts'
import { appSchema, fnSchema, triggerSchema } from './objects/schemas.ts'
import { json, type SchemaName } from './openapi-parts.ts'
import { projectBody, projectSchema } from './projects/schema.ts'
import { rolloutSchema } from './request-rollouts.ts'

const errorSchema = t.Object(
  {
    message: t.String({ description: 'A human-readable message, which may change.' }),
    code: t.String({ description: 'A stable code for programs.' }),
    field: t.Optional(t.String({ description: 'The invalid part of the request.' })),
    requestId: t.Optional(
      t.String({ description: 'Identifies the log line of an internal error.' }),
    ),
  },
  { description: 'An error.' },
)

function listOf(name: SchemaName): object {
  return {
    type: 'object',
    required: ['items'],
    properties: {
      next_cursor: { type: 'string', description: 'Absent on the last page.' },
      items: { type: 'array', items: { $ref: `#/components/schemas/${name}` } },
    },
  }
}

const schemas: Readonly<Record<SchemaName, object>> = {
  App: appSchema,
  AppList: listOf('App'),
  Fn: fnSchema,
  FnList: listOf('Fn'),
  Trigger: triggerSchema,
  TriggerList: listOf('Trigger'),
  Error: errorSchema,
  V1Error: t.Object({ error: t.Object({ message: t.String() }) }),
  Bundle: bundleSchema,
  TreeLimits: treeLimitsSchema,
  MissingObjects: missingObjectsSchema,
  Registry: registrySchema,
  RegistryList: listOf('Registry'),
  Images: imagesSchema,
  Node: nodeSchema,
  NodeList: nodeListSchema,
  Leader: leaderSchema,
  PendingJoin: pendingSchema,
  PendingJoinList: listOf('PendingJoin'),
  Joined: joinedSchema,
  JoinToken: tokenSchema,
  StoredJoinToken: storedJoinTokenSchema,
  StoredJoinTokenList: listOf('StoredJoinToken'),
  AdminTokenRotation: adminRotationSchema,
  SecretsKeyRotation: keyRotationSchema,
  Leaving: leavingSchema,
  Status: statusSchema,
  Trial: trialSchema,
  Deploy: deploySchema,
  Project: projectSchema,
  Version: versionSchema,
  VersionList: listOf('Version'),
  Rollout: rolloutSchema,
  RolloutList: listOf('Rollout'),
  Secret: secretSchema,
  SecretList: listOf('Secret'),
  Redis: redisSchema,
  RedisUrl: redisUrlSchema,
  RedisUsage: redisUsageSchema,
  FnMatches: fnMatchesSchema,
  TestResponse: testResponseSchema,
  ExecOffset: execOffsetSchema,
  Usage: usageSchema,
  Route: routeSchema,
  Scale: scaleSchema,
  History: historySchema,
  Top: topSchema,
  Identity: identitySchema,
  ConsoleLink: linkSchema,
  Session: sessionSchema,
  AccessToken: accessTokenSchema,
  AccessTokenList: listOf('AccessToken'),
  AuditRecord: auditSchema,
  AuditRecordList: listOf('AuditRecord'),
}

type Operation = Record<string, unknown>
type PathItem = Record<string, Operation>

/** The documented request body for each schema that routes check. */
const bodyNames = new Map<unknown, SchemaName | object>([
  [appSchema, 'App'],
  [fnSchema, 'Fn'],
  [triggerSchema, 'Trigger'],
  [registryBody, registryBody],
  [prepareBody, prepareBody],
  [transferBody, transferBody],
  [approveBody, approveBody],
  [deployBody, deployBody],
  [projectBody, projectBody],
  [trafficBody, trafficBody],
  [restartBody, restartBody],
  [secretsBody, secretsBody],
  [testRequestBody, testRequestBody],
  [execBody, execBody],
  [execInputBody, execInputBody],
  [tokenBody, tokenBody],
  [adminRotationBody, adminRotationBody],
  [keyRotationBody, keyRotationBody],
  [accessTokenBody, accessTokenBody],
])

/** `METHOD path` → the request body, which the generator leaves empty where we parse ourselves. */
function requestBodies(app: AnyElysia): ReadonlyMap<string, object> {
  const bodies = new Map<string, object>()
  for (const { method, path, hooks } of app.routes) {
    const name = bodyNames.get(hooks.body)
    if (name === undefined) continue
    const schema = typeof name === 'string' ? { $ref: `#/components/schemas/${name}` } : name
    const key = `${method.toLowerCase()} ${path.replace(/:([^/]+)/g, '{$1}')}`
    bodies.set(key, { required: true, content: { 'application/json': { schema } } })
  }
  return bodies
}

function withId(operation: Operation, method: string, path: string): Operation {
  const words = path.match(/[A-Za-z0-9]+/g) ?? ['root']
  const operationId = [method, ...words].join('_')
  const isAdmin = Array.isArray(operation.security) && operation.security.length > 0
  const responses = {
    ...(isAdmin ? { 401: json('Error', 'A valid bearer token is required') } : {}),
    ...(isAdmin ? { 403: json('Error', 'The token lacks the role or the app') } : {}),
    ...((operation.responses as object | undefined) ?? {
      default: { description: 'The response' },
    }),
  }
  return { ...operation, operationId, responses }
}

/** The paths whose operations document the consistency options. */
const replicated =
  /^\/(v2\/|fnd\/v1\/apps\/|fnd\/v1\/fns\/\{fn_id\}(\/(versions|traffic|secrets))?$)/

const consistencyParameters = [
  {
    name: 'consistency',
    in: 'query',
    schema: { type: 'string', enum: ['linear', 'local'] },
    description:
      '`linear` (the default) is linearizable: it sees every acknowledged change. `local` reads ' +
      "this node's state, which may be stale. Also accepted as the header `Fnd-Consistency`.",
  },
  {
    name: 'min-index',
    in: 'query',
    schema: { type: 'integer', minimum: 0 },
    description:
      'Reads locally once this index is applied. Use `Fnd-Applied-Index` of an earlier response. ' +
      'Also accepted as the header `Fnd-Min-Index`.',
  },
]

/** Adds the consistency parameters and the 503 to an operation on replicated rows. */
function withConsistencyOptions(operation: Operation, method: string, path: string): Operation {
  if (!replicated.test(path)) return operation
  const own = Array.isArray(operation.parameters) ? operation.parameters : []
  const responses = { ...(operation.responses as object), 503: unavailable }
  if (method !== 'get') return { ...operation, responses }
  return { ...operation, responses, parameters: [...own, ...consistencyParameters] }
}

const unavailable = json('Error', 'No leader or no quorum; retry after `Retry-After`')

/** Elysia's wildcard is `*`; OpenAPI requires a name. */
function namedWildcard(operation: Operation): Operation {
  const parameters = Array.isArray(operation.parameters) ? operation.parameters : []
  const others = parameters.filter(parameter => parameter.name !== '*')
  const schema = { type: 'string' }
  const rest = {
    name: 'path',
    in: 'path',
    required: true,
    schema,
    description: 'The rest of the path; may contain slashes.',
  }
  return { ...operation, parameters: [...others, rest] }
}

function pathItem(
  path: string,
  item: PathItem,
  bodies: ReadonlyMap<string, object>,
): [string, PathItem] {
  const isWild = path.endsWith('*')
  const name = isWild ? path.replace(/\*$/, '{path}') : path
  const operations: PathItem = {}
  for (const [method, operation] of Object.entries(item)) {
    const requestBody = bodies.get(`${method} ${path}`)
    const named = withId(isWild ? namedWildcard(operation) : operation, method, name)
    const described = withConsistencyOptions(named, method, name)
    operations[method] = requestBody === undefined ? described : { ...described, requestBody }
  }
  return [name, operations]
}

export function openApiDocument(app: AnyElysia, version: string): object {
  const generated = toOpenAPISchema(app, { methods: [], staticFile: false })
  const bodies = requestBodies(app)
  const paths = Object.entries(generated.paths) as unknown as [string, PathItem][]
  return {
    openapi: '3.1.0',
    info: {
      title: 'fnd',
      version,
      description:
        "Fn's API v2, and fnd's own under /fnd/v1. Ids are opaque; names are looked up with the " +
        '`name` filters of lists. Errors are `{message, code}`.',
    },
    tags: [
      { name: 'Apps', description: 'Groups of functions.' },
      { name: 'Functions', description: 'Functions, their settings and versions.' },
      { name: 'Triggers', description: 'URLs that call functions.' },
      { name: 'Invocation', description: 'Calling functions.' },
      { name: 'Calls', description: 'Records of calls.' },
      { name: 'Bundles', description: 'Uploaded code.' },
      { name: 'Images', description: 'Container images and registry credentials.' },
      { name: 'Logs', description: 'Output of functions.' },
      { name: 'Monitoring', description: 'Health and metrics.' },
      { name: 'Cluster', description: 'Nodes, membership and backups.' },
      { name: 'Access', description: 'Access tokens and the audit log.' },
      { name: 'Node', description: 'Status of the receiving node.' },
      { name: 'API v1', description: 'For clients of Fn 0.3 and IronFunctions.' },
      { name: 'fnlb', description: 'The management API of fnlb.' },
    ],
    paths: Object.fromEntries(paths.map(([path, item]) => pathItem(path, item, bodies))),
    components: {
      schemas,
      securitySchemes: {
        adminToken: {
          type: 'http',
          scheme: 'bearer',
          description: 'An access token, or the token in `admin.token` of the data directory.',
        },
      },
    },
  }
}
