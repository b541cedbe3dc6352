/** Schemas of Fn's API that several resources share. Unknown fields are accepted and ignored. */
import { t } from 'elysia'
import { functionSettings, type Setting } from '../../model/function-settings.ts'

export function wireObject<T extends Parameters<typeof t.Object>[0]>(
  properties: T,
  description: string,
) {
  return t.Object(properties, { additionalProperties: true, description })
}

/** A path parameter. `idFrom` validates it, because a malformed id must give 404, not 400. */
export function idParameter(description: string) {
  return t.Unknown({ type: 'string', description })
}

/** Replaces `t.Integer`, which also accepts a string of digits. */
export function integer(options: { readonly minimum?: number; readonly description: string }) {
  return t.Number({ multipleOf: 1, ...options })
}

const { limits } = functionSettings

function describeLimit(subject: string, setting: Setting): string {
  return `${subject}: ${setting.type.range}. Default ${setting.default}.`
}

export const configSchema = t.Record(t.String(), t.String(), {
  description: 'Environment variables. In an update, an empty value deletes its key.',
})

export const emptyConfigSchema = t.Array(t.String(), {
  description: 'Names of variables to set to an empty string. Responses list them in `config`.',
})

export const annotationsSchema = t.Record(t.String(), t.Unknown(), {
  description:
    'Metadata: at most 100 keys of 1 to 128 printable ASCII characters, values of at most ' +
    '512 bytes of JSON. In an update, `""` or `null` deletes a key. `fnd.io/*` keys are settings.',
})

export const idSchema = t.String({ description: 'Assigned by the server.' })

export const createdAtSchema = t.String({
  description: 'RFC 3339, UTC. `0001-01-01T00:00:00.000Z` means absent.',
})

export const updatedAtSchema = t.String({ description: 'RFC 3339, UTC.' })

export const pageQuery = {
  cursor: t.Optional(t.String({ description: 'The `next_cursor` of the previous page.' })),
  per_page: t.Optional(t.String({ description: 'Items per page: default 30, at most 100.' })),
}

export const nameQuery = t.Optional(t.String({ description: 'Filter by exact name.' }))

export const appSchema = wireObject(
  {
    id: t.Optional(idSchema),
    name: t.Optional(
      t.String({ description: 'Up to 255 bytes of letters, digits, `_` and `-`. Never changes.' }),
    ),
    config: t.Optional(configSchema),
    empty_config: t.Optional(emptyConfigSchema),
    annotations: t.Optional(annotationsSchema),
    syslog_url: t.Optional(
      t.String({ description: 'Syslog URL for logs: tcp, udp, unix, unixgram or tcp+tls.' }),
    ),
    shape: t.Optional(
      t.String({ description: '`GENERIC_X86`, `GENERIC_ARM`, `GENERIC_X86_ARM` or empty.' }),
    ),
    created_at: t.Optional(createdAtSchema),
    updated_at: t.Optional(updatedAtSchema),
  },
  'A group of functions that share configuration and a URL prefix.',
)

export const fnSchema = wireObject(
  {
    id: t.Optional(idSchema),
    name: t.Optional(
      t.String({ description: 'Up to 255 bytes, safe in a URL path. Unique in its app.' }),
    ),
    app_id: t.Optional(t.String({ description: 'The app it belongs to. Never changes.' })),
    image: t.Optional(
      t.String({
        description: 'A Docker reference, or `bundle:sha256-<hex>` of an uploaded bundle.',
      }),
    ),
    memory: t.Optional(
      integer({ minimum: 0, description: describeLimit('Memory limit', limits.memoryMb) }),
    ),
    timeout: t.Optional(
      integer({ description: describeLimit('Time limit of a call', limits.timeoutS) }),
    ),
    idle_timeout: t.Optional(
      integer({ description: describeLimit('Lifetime of an idle instance', limits.idleTimeoutS) }),
    ),
    config: t.Optional(configSchema),
    empty_config: t.Optional(emptyConfigSchema),
    annotations: t.Optional(annotationsSchema),
    shape: t.Optional(t.String({ description: "The app's shape when the function was created." })),
    created_at: t.Optional(createdAtSchema),
    updated_at: t.Optional(updatedAtSchema),
  },
  'Code and its settings. The settings that Fn lacks are `fnd.io/*` annotations, such as ' +
    '`fnd.io/concurrency`.',
)

export const triggerSchema = wireObject(
  {
    id: t.Optional(idSchema),
    name: t.Optional(
      t.String({
        description: 'Up to 255 bytes of letters, digits, `_` and `-`. Unique in its function.',
      }),
    ),
    app_id: t.Optional(t.String({ description: 'The app it belongs to. Never changes.' })),
    fn_id: t.Optional(t.String({ description: 'The function to call, in the same app.' })),
    type: t.Optional(t.String({ description: '`http`.' })),
    source: t.Optional(
      t.String({
        description:
          'Path under `/t/<app>`, with a leading slash. Unique in its app. `/api/*` matches ' +
          '`/api` and everything below it; `/users/:id` has a parameter.',
      }),
    ),
    annotations: t.Optional(annotationsSchema),
    created_at: t.Optional(createdAtSchema),
    updated_at: t.Optional(updatedAtSchema),
  },
  'A URL that calls a function.',
)
