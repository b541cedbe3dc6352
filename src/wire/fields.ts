/** Schemas and parameters that several routes share. */
import { type TSchema, t } from 'elysia'

export function wireObject<T extends Parameters<typeof t.Object>[0]>(
  properties: T,
  description: string,
  title?: string,
) {
  return t.Object(properties, { additionalProperties: true, description, ...(title && { title }) })
}

/** A path parameter. `idFrom` validates it, because a malformed id must give 404, not 400. */
export function idParameter(description: string) {
  return t.Unknown({ type: 'string', description })
}

/** Replaces `t.Integer`, which also accepts a string of digits. */
export function integer(options: { readonly minimum?: number; readonly description: string }) {
  return t.Number({ multipleOf: 1, ...options })
}

export const optional = (description: string) => t.Optional(t.String({ description }))

export const recentMark = Symbol('recent')

/** A field that this version always sends, and that fnd's previous version lacks. */
export function recent<S extends TSchema>(schema: S) {
  return t.Unsafe<S['static'] | undefined>({ ...schema, [recentMark]: true })
}

/** Replaces `t.UnionEnum`, which documents its first value as a default. */
export function oneOf<const Value extends string>(values: readonly Value[]) {
  return t.Unsafe<Value>(t.Union(values.map(value => t.Literal(value))))
}

export function listOf<S extends TSchema>(item: () => S, title?: string) {
  return () => {
    const schema = item()
    return t.Object(
      { next_cursor: optional('Absent on the last page.'), items: t.Array(schema) },
      { title: title ?? `${schema.title}List` },
    )
  }
}

export const appParams = t.Object({ app_id: idParameter('Id of the app') })
export const fnParams = t.Object({ fn_id: idParameter('Id of the function') })

export const configSchema = t.Record(t.String(), t.String(), {
  description: 'Environment variables. In an update, an empty value deletes its key.',
})

export const annotationsSchema = t.Record(t.String(), t.Unknown(), {
  description:
    'Metadata: at most 100 keys of 1 to 128 printable ASCII characters, values of at most ' +
    '512 bytes of JSON. In an update, `""` or `null` deletes a key. `fnd.io/*` keys are settings.',
})

export const createdAtSchema = t.String({
  description: 'RFC 3339, UTC. `0001-01-01T00:00:00.000Z` means absent.',
})

export const updatedAtSchema = t.String({ description: 'RFC 3339, UTC.' })

export const pageQuery = {
  cursor: t.Optional(t.String({ description: 'The `next_cursor` of the previous page.' })),
  per_page: t.Optional(t.String({ description: 'Items per page: default 30, at most 100.' })),
}

export const timeForms = 'a time or date (UTC without an offset), or a duration ago such as `2h`'

export const limitDefault = 50

export const limitMax = 1000

export const namePageQuery = {
  search: optional('Only names that contain each of these words, ignoring case'),
  offset: optional('Matches to skip'),
  limit: optional(`Matches to return, up to ${limitMax}; ${limitDefault} by default`),
}

export type NamePageQuery = { readonly [Name in keyof typeof namePageQuery]?: string | undefined }

export const errorSchema = () =>
  t.Object(
    {
      message: t.String({ description: 'A human-readable message, which may change.' }),
      code: t.String({ description: 'A stable code for programs.' }),
      field: t.Optional(t.String({ description: 'The invalid part of the request.' })),
      fn: optional('The function of a project that is at fault, if known.'),
      failure: t.Optional(
        t.Object(
          {
            cause: t.String(),
            reason: t.String(),
            output: t.String(),
            exit_code: t.Optional(t.Number()),
            status: t.Optional(t.Number()),
            runtime: t.Optional(t.String()),
            private_port: t.Optional(t.Number()),
          },
          { description: 'Why a web service did not start.' },
        ),
      ),
      requestId: t.Optional(
        t.String({ description: 'Identifies the log line of an internal error.' }),
      ),
    },
    { title: 'Error', description: 'An error.' },
  )
