/** Off-site backups. */
import { t } from 'elysia'
import { integer, optional, wireObject } from '../fields.ts'
import { group, type Json, json, jsonLines, noBody } from '../route.ts'

const textOrNull = (description: string) => t.Union([t.String(), t.Null()], { description })

const progressSchema = () =>
  t.Object({ step: t.String(), done_bytes: t.Number(), total_bytes: t.Number() })
export type WireOffsiteProgress = Json<typeof progressSchema>

const pointSchema = () =>
  t.Object({
    name: t.String({ description: 'Its object, below the prefix.' }),
    created_at: t.String({ description: 'RFC 3339, UTC.' }),
    bytes: t.Number({ description: 'The size of its data.' }),
    added_bytes: t.Number({ description: 'What was uploaded for it.' }),
    is_damaged: t.Boolean(),
    is_complete: t.Optional(t.Boolean()),
    incomplete_apps: t.Optional(t.Array(t.String(), { description: 'Up to ten of them.' })),
    is_manual: t.Optional(t.Boolean()),
    is_protected: t.Optional(t.Boolean({ description: 'It stays until it is released.' })),
  })

const offsiteSchema = () =>
  t.Object(
    {
      is_enabled: t.Boolean(),
      is_suspended: t.Boolean({ description: 'The settings came with a restore or a recovery.' }),
      url: textOrNull('`s3://bucket/prefix`'),
      endpoint: textOrNull('Null for Amazon S3.'),
      every_s: t.Number(),
      saved_at: textOrNull('The newest complete point has every write from before this time.'),
      failure: textOrNull('Why the last run failed.'),
      gaps: t.Array(t.String(), { description: 'What the last backup lacked.' }),
      damaged: t.Array(t.String(), { description: 'The names of missing or changed objects.' }),
      stored_bytes: t.Number(),
      locked_points: t.Optional(
        t.Number({ description: "Expired points that wait for the bucket's lock." }),
      ),
      verified_at: t.Optional(textOrNull('When the cluster last verified a share of the bucket.')),
      replaced_at: t.Optional(
        textOrNull('When a restored copy of this cluster took the bucket over.'),
      ),
      keeps_versions: t.Optional(t.Boolean({ description: 'Only in the response to PUT.' })),
      is_locked: t.Optional(t.Boolean({ description: 'Only in the response to PUT.' })),
      progress: t.Union([progressSchema(), t.Null()]),
      points: t.Array(pointSchema(), { description: 'Newest first.' }),
    },
    { title: 'Offsite', description: 'The credentials and the key are never returned.' },
  )
export type WireOffsite = Json<typeof offsiteSchema>

const eventSchema = () =>
  t.Object({
    progress: t.Optional(progressSchema()),
    result: t.Optional(offsiteSchema()),
    failure: t.Optional(t.String()),
  })
export type OffsiteEvent = Json<typeof eventSchema>

const events = jsonLines(eventSchema, 'Lines with `progress`, and then a `result` or a `failure`')

export const offsiteRoutes = group({ tag: 'Cluster', isReplicated: true })({
  'GET /fnd/v1/offsite': {
    summary: 'Get the state and the points of off-site backups',
    response: json(offsiteSchema, 'The state'),
  },
  'PUT /fnd/v1/offsite': {
    summary: 'Test a bucket, and enable off-site backups to it',
    note: 'Returns 424 if the bucket fails its test, and 409 if it belongs to another key or cluster.',
    body: wireObject(
      {
        url: t.String({ description: '`s3://bucket/prefix`' }),
        endpoint: optional('Amazon S3 by default.'),
        region: t.String(),
        access_key_id: t.String(),
        secret_access_key: t.String(),
        session_token: optional('For temporary credentials.'),
        key: t.String({ description: '32 random bytes, in lower-case hex.' }),
        every_s: t.Optional(integer({ description: 'By default unchanged, or 600 at first.' })),
        take_over: t.Optional(t.Boolean({ description: "Use another cluster's prefix." })),
      },
      'The credentials and the key are stored encrypted.',
    ),
    response: json(offsiteSchema, 'The state'),
    errors: [400, 409, 424],
  },
  'DELETE /fnd/v1/offsite': {
    summary: 'Disable off-site backups',
    response: noBody('The points stay in the bucket'),
    errors: [409],
  },
  'POST /fnd/v1/offsite/run': {
    summary: 'Save the present state in the bucket',
    note: 'JSON lines with `progress` end with a `failure`, or with a `result` whose `gaps` and `damaged` say what is wrong.',
    response: events,
    errors: [404],
  },
  'POST /fnd/v1/offsite/verify': {
    summary: 'Download and check all kept points',
    note: 'The response is like that of `/run`.',
    response: events,
    errors: [404],
  },
  'POST /fnd/v1/offsite/release': {
    summary: 'Let the protected points expire',
    note: 'The response is like that of `/run`.',
    response: events,
    errors: [404, 409],
  },
})
