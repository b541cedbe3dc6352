/** Access tokens, sessions of the console, the audit log and the rotation of keys. */
import { t } from 'elysia'
import { roles } from '../../model/access.ts'
import { idParameter, listOf, optional, pageQuery, timeForms, wireObject } from '../fields.ts'
import { group, type Json, json, noBody } from '../route.ts'

const time = (description: string) => t.Nullable(t.String({ description }))

const hosts = t.Optional(
  t.Array(t.String(), { description: 'Host names and wildcards that it may give to its app.' }),
)

const rights = {
  name: t.String(),
  role: t.String({ description: roles.join(', ') }),
  app: t.Nullable(t.String({ description: 'The name of its app; null for all apps.' })),
  expires_at: time('Null if it does not expire.'),
}

const identitySchema = () =>
  t.Object(rights, { title: 'Identity', description: 'What a token may do.' })
export type WireIdentity = Json<typeof identitySchema>

const createdSchema = () =>
  t.Object(
    { tokens: t.Array(t.String()), join_tokens: t.Array(t.String()) },
    {
      description:
        'Only in the list, if there are any: the names of the access tokens and the ids of the join tokens that were made with it, directly or not.',
    },
  )
export type WireCreatedTokens = Json<typeof createdSchema>

const accessTokenSchema = () =>
  t.Object(
    {
      ...rights,
      hosts,
      created_at: t.String(),
      created_by: t.String(),
      created: t.Optional(createdSchema()),
      last_used_at: time('Accurate to a minute. Null if it was never used.'),
      token: optional('The secret, only in the response that creates it.'),
      warning: optional('Why this node cannot enforce its limits.'),
    },
    { title: 'AccessToken', description: 'An access token.' },
  )
export type WireAccessToken = Json<typeof accessTokenSchema>

export const accessTokenBody = wireObject(
  {
    name: t.String({ description: 'Up to 64 letters, digits, `_`, `-`, `.` and `@`.' }),
    role: rights.role,
    app: optional('Limits it to this app, which need not exist yet.'),
    hosts,
    ttl_s: t.Optional(t.Number({ description: 'Lifetime in seconds. Default: unlimited.' })),
  },
  'The token to create.',
)

const auditSchema = () =>
  t.Object(
    {
      id: t.Number({ description: 'Counts the records, without gaps.' }),
      time: t.String({ description: 'RFC 3339, UTC.' }),
      actor: t.String({ description: "A token's name, `fnd:admin`, `fnd:jwt` or `fnd:local`." }),
      address: t.String({ description: "The client's IP address." }),
      node: t.Number({ description: 'The id of the node that received the request.' }),
      action: t.String(),
      app: t.Nullable(t.String()),
      object: t.Nullable(t.String()),
      summary: t.String({ description: 'Readable text, without config or secret values.' }),
    },
    { title: 'AuditRecord', description: 'A record of the audit log.' },
  )
export type WireAuditRecord = Json<typeof auditSchema>

const pending_nodes = t.Array(t.Number(), {
  description: 'Nodes that did not confirm. They follow when they catch up.',
})

export const adminRotationBody = wireObject(
  {
    token: t.Optional(
      t.String({
        description:
          'The new token: 32 to 200 letters, digits, `_` and `-`. Send a random one, so that you ' +
          'have it even if the response is lost. Default: the server makes one.',
      }),
    ),
    grace_s: t.Optional(
      t.Number({ description: 'Seconds for which the old token stays valid. Default: 0.' }),
    ),
  },
  'How to replace the admin token.',
)

const adminRotationSchema = () =>
  t.Object(
    {
      token: t.String({ description: 'Secret: the new admin token.' }),
      grace_ends_at: t.Nullable(t.String({ description: 'Null without a grace period.' })),
      pending_nodes,
    },
    { title: 'AdminTokenRotation', description: 'A rotation of the admin token.' },
  )
export type WireAdminRotation = Json<typeof adminRotationSchema>

const keyRotationBody = wireObject(
  {
    force: t.Optional(
      t.Boolean({ description: 'Give up values that the receiving node cannot decrypt.' }),
    ),
  },
  'How to replace the secrets key.',
)

const keyRotationSchema = () =>
  t.Object(
    {
      generation: t.Number({ description: 'Grows with each rotation.' }),
      values: t.Number({ description: 'The values that were re-encrypted.' }),
      unreadable: t.Number({ description: 'The values that were given up.' }),
      pending_nodes,
    },
    { title: 'SecretsKeyRotation', description: 'A rotation of the secrets key.' },
  )

const linkSchema = () =>
  t.Object(
    {
      url: t.String({ description: 'Secret: it signs one browser in.' }),
      expires_at: t.Nullable(t.String({ description: 'Null with `--no-auth`.' })),
      listen: optional("Where the console's own port listens."),
      warning: optional('Why a browser may not reach the URL.'),
    },
    { title: 'ConsoleLink', description: 'A one-time link to the console.' },
  )
export type WireLink = Json<typeof linkSchema>

const sessionSchema = () =>
  t.Object(
    { token: t.String({ description: 'A bearer token.' }), expires_at: t.String() },
    { title: 'Session', description: 'A session of the console.' },
  )

export const accessRoutes = {
  ...group({ tag: 'Access' })({
    'GET /fnd/v1/whoami': {
      summary: 'Describe the token of this request',
      description: 'Works with every role.',
      note: 'Returns `name`, `role`, `app` and `expires_at`.',
      response: json(identitySchema, 'Its name and rights'),
    },
    'GET /fnd/v1/tokens': {
      summary: 'List the access tokens',
      description: 'Includes expired ones. Secrets are not stored.',
      response: json(listOf(accessTokenSchema), 'Sorted by name'),
      errors: [503],
    },
    'POST /fnd/v1/tokens': {
      summary: 'Create an access token',
      description: 'Only this response has the secret.',
      note: 'It is in the field `token`.',
      body: accessTokenBody,
      response: json(accessTokenSchema, 'The token'),
      errors: [400, 409, 503],
    },
    'DELETE /fnd/v1/tokens/:name': {
      summary: 'Revoke an access token',
      description: 'Responds when no node accepts it, which takes 5 s if one is unreachable.',
      note: 'It also revokes the tokens that were made with this one, and a notice lists them.',
      params: t.Object({ name: idParameter('Name of the token') }),
      query: t.Object({
        keep_created: optional('With true, the tokens that were made with it stay valid'),
      }),
      response: noBody('Deleted'),
      errors: [400, 404, 409, 503],
    },
  }),
  ...group({ tag: 'Access', isReplicated: true })({
    'GET /fnd/v1/audit': {
      summary: 'List the audit log, newest first',
      description: 'A filtered page may be short or empty, and still have a `next_cursor`.',
      query: t.Object(
        {
          ...pageQuery,
          actor: optional('Only records of this actor.'),
          app: optional('Only records of the app with this name.'),
          object: optional('Only records of the function or other object with this name.'),
          action: optional('An action such as `fn.delete`, or a group such as `fn`.'),
          since: optional(`From ${timeForms}.`),
          until: optional('Before this time, given like `since`.'),
        },
        { additionalProperties: true },
      ),
      response: json(listOf(auditSchema), 'A page of records'),
      errors: [400],
    },
  }),
  ...group({ tag: 'Access', isCounted: false })({
    'POST /fnd/v1/rotate/admin-token': {
      summary: 'Replace the admin token',
      description:
        'Also revokes all join tokens. Responds when all reachable nodes have the token.',
      note: 'Send a random `token` of 32 to 200 letters, digits, `_` and `-`, so that you know it even if the response is lost; otherwise the server makes one. Returns `token`, `grace_ends_at`, and the `pending_nodes` that did not confirm.',
      body: adminRotationBody,
      response: json(adminRotationSchema, 'The new token'),
      errors: [400, 409, 503],
    },
    'POST /fnd/v1/rotate/secrets-key': {
      summary: 'Replace the secrets key',
      description: 'Responds when everything that the key protects has been re-encrypted.',
      note: 'Returns the number of `values`, and `pending_nodes`.',
      body: keyRotationBody,
      response: json(keyRotationSchema, 'The result'),
      errors: [400, 409, 503],
    },
    'POST /fnd/v1/sessions/links': {
      summary: 'Create a one-time link to the console',
      description: 'Its session has the rights of the token of this request.',
      note: 'Returns its `url`.',
      response: json(linkSchema, 'The link'),
      errors: [404],
    },
    'POST /fnd/v1/sessions': {
      summary: 'Exchange the code of a link for a session',
      description: 'The body is `{"code": "…"}`, from the fragment `#login=` of the link.',
      note: "Returns the session's `token`. A session cannot be deleted.",
      isRaw: true,
      rawBody: { type: 'application/json', schema: () => t.Object({ code: t.String() }) },
      response: json(sessionSchema, 'The session'),
      errors: [400, 401],
    },
  }),
}
