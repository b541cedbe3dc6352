/** The OpenAPI document of a server, generated from the definitions of its routes. */
import { toOpenAPISchema } from '@elysiajs/openapi/openapi'
import type { AnyElysia } from 'elysia'
import { v1ErrorSchema } from '../wire/compat.ts'
import { errorSchema } from '../wire/fields.ts'
import { type RouteDefinition, statusesOf } from '../wire/route.ts'
import { definitionOf } from '../wire/routes.ts'
import { accessTable, isOpen } from './access/table.ts'

type Operation = Record<string, unknown>
type PathItem = Record<string, Operation>

const errorTexts: Readonly<Record<number, string>> = {
  400: 'The request is invalid; `field` names the invalid part',
  401: 'A valid bearer token is required',
  403: 'Forbidden',
  404: 'Not found',
  409: 'Conflicts with the current state',
  413: 'The request is too large',
  503: 'Temporarily unavailable; retry after `Retry-After`',
}

function failure(description: string, schema: object = errorSchema()): object {
  return { description, content: { 'application/json': { schema } } }
}

function responsesOf(route: RouteDefinition, needsToken: boolean): object {
  const { response, otherType, errors = [] } = route
  const { type, schema, description = route.summary } = response
  const text = { schema: { type: 'string' } }
  const content = type && {
    [type]: schema ? { schema: schema() } : text,
    ...(otherType && { [otherType]: text }),
  }
  const responses: Record<string, object> = {}
  for (const status of statusesOf(route)) responses[status] = { description, content }
  if (needsToken) responses[403] = failure('The token lacks the role or the app')
  for (const status of needsToken ? [401, ...errors] : errors) {
    responses[status] = failure(errorTexts[status] ?? 'Error')
  }
  if (needsToken && route.tag === 'API v1') {
    responses[401] = failure('A token or a JWT is required', v1ErrorSchema())
    responses.default = failure('Error', v1ErrorSchema())
  } else if (route.isReplicated) {
    responses[503] = failure('No leader or no quorum; retry after `Retry-After`')
  }
  return responses
}

function requestBodyOf({ body, rawBody }: RouteDefinition): object | undefined {
  if (body) return { required: true, content: { 'application/json': { schema: body } } }
  return (
    rawBody && {
      required: !rawBody.isOptional,
      content: { [rawBody.type]: { schema: rawBody.schema() } },
    }
  )
}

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

/** Adds a route's definition to the parameters that the generator has found. */
function describe(generated: Operation, key: string): Operation {
  const route = definitionOf(key)
  if (route === undefined)
    return { responses: { default: { description: 'The response' } }, ...generated }
  const { tag, summary, description, rawQuery = [], isReplicated } = route
  const needsToken = !isOpen(accessTable[key])
  // The call records of API v2 ignore the options, but released documents list them there too.
  const hasOptions = key.startsWith('GET /v2/') || (isReplicated && key.startsWith('GET '))
  const parameters = [
    ...(Array.isArray(generated.parameters) ? generated.parameters : []),
    ...rawQuery.map(name => ({ name, in: 'query', schema: { type: 'string' } })),
    ...(hasOptions ? consistencyParameters : []),
  ]
  return {
    tags: [tag],
    summary,
    description,
    security: needsToken ? [{ adminToken: [] }] : [],
    ...(parameters.length > 0 && { parameters }),
    requestBody: requestBodyOf(route),
    responses: responsesOf(route, needsToken),
  }
}

function pathItem(path: string, item: PathItem): [string, PathItem] {
  const name = path.replace(/\*$/, '{path}')
  const words = name.match(/[A-Za-z0-9]+/g) ?? ['root']
  const operations: PathItem = {}
  for (const [method, generated] of Object.entries(item)) {
    const key = `${method.toUpperCase()} ${path.replace(/\{(\w+)\}/g, ':$1')}`
    const operation = describe(name === path ? generated : namedWildcard(generated), key)
    operations[method] = { ...operation, operationId: [method, ...words].join('_') }
  }
  return [name, operations]
}

/** Moves each schema that has a title into `components`, and leaves a reference in its place. */
function extractComponents(value: unknown, components: Record<string, object>): unknown {
  if (Array.isArray(value)) return value.map(each => extractComponents(each, components))
  if (typeof value !== 'object' || value === null) return value
  const copy = Object.fromEntries(
    Object.entries(value).map(([key, each]) => [key, extractComponents(each, components)]),
  )
  const { title, ...schema } = copy
  if (typeof title !== 'string') return copy
  components[title] = schema
  return { $ref: `#/components/schemas/${title}` }
}

export function openApiDocument(app: AnyElysia, version: string): object {
  const generated = toOpenAPISchema(app, { methods: [], staticFile: false })
  const schemas: Record<string, object> = {}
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
    paths: extractComponents(
      Object.fromEntries(paths.map(([path, item]) => pathItem(path, item))),
      schemas,
    ),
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
