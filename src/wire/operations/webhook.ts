/** The webhook that gets the cluster's warnings. */
import { t } from 'elysia'
import { optional, wireObject } from '../fields.ts'
import { group, type Json, json, noBody } from '../route.ts'

const textOrNull = (description: string) => t.Union([t.String(), t.Null()], { description })

const alertSchema = () =>
  t.Object({
    code: t.String(),
    subject: optional('What it is about, such as a function.'),
    message: t.String(),
    hint: t.String(),
    nodes: t.Array(t.Number()),
    since: t.String({ description: 'RFC 3339, UTC.' }),
  })
export type WireAlert = Json<typeof alertSchema>

const webhookSchema = () =>
  t.Object(
    {
      is_set: t.Boolean(),
      is_paused: t.Boolean({ description: 'The cluster was restored with `--paused`.' }),
      set_at: textOrNull('When this URL was set.'),
      delivered_at: textOrNull('When the last message, other than a test, was delivered.'),
      failure: textOrNull('Why the pending message has not been delivered.'),
      reported: t.Array(alertSchema(), { description: 'Warnings that have not ended.' }),
    },
    { title: 'Webhook', description: 'Its URL is never returned.' },
  )
export type WireWebhook = Json<typeof webhookSchema>

const testSchema = () =>
  t.Object({ delivered: t.Boolean(), failure: textOrNull('Why it was not delivered.') })

export const webhookRoutes = group({ tag: 'Cluster', isReplicated: true })({
  'GET /fnd/v1/webhook': {
    summary: 'Get the state of the webhook',
    response: json(webhookSchema, 'The webhook'),
  },
  'PUT /fnd/v1/webhook': {
    summary: 'Set the webhook',
    note: 'The URL of [the webhook](../topics/monitoring.md#alerts-in-slack-mattermost-or-discord) is never returned.',
    body: wireObject({ url: t.String() }, 'An HTTP or HTTPS URL, which is stored encrypted.'),
    response: json(webhookSchema, 'The webhook'),
    errors: [400, 409],
  },
  'DELETE /fnd/v1/webhook': {
    summary: 'Remove the webhook',
    response: noBody('There is no webhook any more'),
    errors: [409],
  },
  'POST /fnd/v1/webhook/test': {
    summary: 'Send a test message from this node',
    note: 'Returns whether it was `delivered`, or the `failure`.',
    response: json(testSchema, 'The result'),
    errors: [404],
  },
})
