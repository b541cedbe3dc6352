/** Pieces of OpenAPI descriptions that the resources share; `openapi.ts` defines what they name. */

interface ResponseDetail {
  readonly description: string
  readonly content?: { readonly [type: string]: { readonly schema: object } }
}

export type SchemaName =
  | 'App'
  | 'AppList'
  | 'Fn'
  | 'FnList'
  | 'Trigger'
  | 'TriggerList'
  | 'Error'
  | 'V1Error'
  | 'Bundle'
  | 'TreeLimits'
  | 'MissingObjects'
  | 'Registry'
  | 'RegistryList'
  | 'Images'
  | 'Node'
  | 'NodeList'
  | 'Leader'
  | 'PendingJoin'
  | 'PendingJoinList'
  | 'Joined'
  | 'JoinToken'
  | 'StoredJoinToken'
  | 'StoredJoinTokenList'
  | 'AdminTokenRotation'
  | 'SecretsKeyRotation'
  | 'Leaving'
  | 'Status'
  | 'Trial'
  | 'Deploy'
  | 'Project'
  | 'Version'
  | 'VersionList'
  | 'Rollout'
  | 'RolloutList'
  | 'Secret'
  | 'SecretList'
  | 'Redis'
  | 'RedisUrl'
  | 'RedisUsage'
  | 'FnMatches'
  | 'TestResponse'
  | 'ExecOffset'
  | 'Usage'
  | 'Route'
  | 'Scale'
  | 'History'
  | 'Top'
  | 'Identity'
  | 'ConsoleLink'
  | 'Session'
  | 'AccessToken'
  | 'AccessTokenList'
  | 'AuditRecord'
  | 'AuditRecordList'

export function json(name: SchemaName, description: string): ResponseDetail {
  const schema = { $ref: `#/components/schemas/${name}` }
  return { description, content: { 'application/json': { schema } } }
}

export const jsonLines: ResponseDetail = {
  description: 'One JSON object per line',
  content: { 'application/x-ndjson': { schema: { type: 'object' } } },
}

/** The last one keeps nginx from holding lines back. */
export const jsonLinesHeaders = {
  'content-type': 'application/x-ndjson',
  'cache-control': 'no-store',
  'x-accel-buffering': 'no',
}

const errorTexts: Readonly<Record<number, string>> = {
  400: 'The request is invalid; `field` names the invalid part',
  401: 'A valid bearer token is required',
  403: 'Forbidden',
  404: 'Not found',
  409: 'Conflicts with the current state',
  413: 'The request is too large',
  503: 'Temporarily unavailable; retry after `Retry-After`',
}

/** The responses of an admin operation: its success, then its errors, always including 401. */
export function responses(
  success: { readonly [status: number]: ResponseDetail },
  ...errorStatuses: readonly number[]
): Record<string, ResponseDetail> {
  const errors = [401, ...errorStatuses].map(
    status => [String(status), json('Error', errorTexts[status] ?? 'Error')] as const,
  )
  return { ...success, ...Object.fromEntries(errors) }
}

export const noContent = { 204: { description: 'Deleted' } } as const

/** The token that operations of the admin API need, as `openapi.ts` names it. */
export const adminSecurity = [{ adminToken: [] }]
