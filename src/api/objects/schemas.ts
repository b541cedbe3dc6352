/** Shapes on Fn's wire that several resources share. Unknown fields are allowed, and ignored. */
import { t } from 'elysia'

export function wireObject<T extends Parameters<typeof t.Object>[0]>(
  properties: T,
  description: string,
) {
  return t.Object(properties, { additionalProperties: true, description })
}

/** A path parameter. Checked by `idFrom`, because a bad id is an unknown id: 404, not 400. */
export function idParameter(description: string) {
  return t.Unknown({ type: 'string', description })
}

/** Not `t.Integer`, which also takes digits in a string. */
export function integer(options: { readonly minimum?: number; readonly description: string }) {
  return t.Number({ multipleOf: 1, ...options })
}

export const configSchema = t.Record(t.String(), t.String(), {
  description: 'Environment of the function. In an update, an empty value deletes its key.',
})

export const emptyConfigSchema = t.Array(t.String(), {
  description: 'Names of variables that are set, and empty. Not shown: they are in `config`.',
})

export const annotationsSchema = t.Record(t.String(), t.Unknown(), {
  description:
    'Free metadata: at most 100 keys of 1 to 128 printable ASCII characters, values of at most ' +
    '512 bytes of JSON. In an update, `""` or `null` deletes a key. `fnd.io/*` keys are settings.',
})

export const idSchema = t.String({ description: 'Made by the server.' })

export const createdAtSchema = t.String({
  description: 'RFC 3339, UTC. `0001-01-01T00:00:00.000Z` means absent.',
})

export const updatedAtSchema = t.String({ description: 'RFC 3339, UTC.' })

export const pageQuery = {
  cursor: t.Optional(t.String({ description: '`next_cursor` of the page before.' })),
  per_page: t.Optional(t.String({ description: 'Items per page: default 30, at most 100.' })),
}

export const nameQuery = t.Optional(t.String({ description: 'Exact name to look for.' }))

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
      t.String({ description: 'Where logs go: tcp, udp, unix, unixgram or tcp+tls.' }),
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
    memory: t.Optional(integer({ minimum: 0, description: 'MB, 1 to 8192. Default 128.' })),
    timeout: t.Optional(integer({ description: 'Seconds a call may take, 1 to 300. Default 30.' })),
    idle_timeout: t.Optional(
      integer({ description: 'Seconds an idle instance is kept, 1 to 3600. Default 30.' }),
    ),
    config: t.Optional(configSchema),
    empty_config: t.Optional(emptyConfigSchema),
    annotations: t.Optional(annotationsSchema),
    shape: t.Optional(t.String({ description: "The app's shape when the function was made." })),
    created_at: t.Optional(createdAtSchema),
    updated_at: t.Optional(updatedAtSchema),
  },
  'Code and how to run it. Settings of fnd are the annotations `fnd.io/concurrency`, ' +
    '`fnd.io/min-instances`, `fnd.io/max-instances` and `fnd.io/network`.',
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
    fn_id: t.Optional(t.String({ description: 'The function it calls, of the same app.' })),
    type: t.Optional(t.String({ description: '`http`.' })),
    source: t.Optional(
      t.String({
        description:
          'Path under `/t/<app>`, with its leading slash. Unique in its app. `/api/*` is a path ' +
          'and all below it, `/users/:id` holds a parameter.',
      }),
    ),
    annotations: t.Optional(annotationsSchema),
    created_at: t.Optional(createdAtSchema),
    updated_at: t.Optional(updatedAtSchema),
  },
  'A URL that calls a function.',
)
