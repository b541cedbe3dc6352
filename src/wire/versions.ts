/** The versions of a function, and the rollouts that replace one with the next. */
import { t } from 'elysia'
import {
  appParams,
  configSchema,
  fnParams,
  listOf,
  recent,
  updatedAtSchema,
  wireObject,
} from './fields.ts'
import { group, type Json, json, noBody } from './route.ts'

export const versionSchema = () =>
  t.Object(
    {
      version: t.Number(),
      current: t.Boolean({ description: 'Whether reads and updates of the function use it.' }),
      percent: t.Number({ description: 'Its share of the calls.' }),
      previous: t.Nullable(t.Number({ description: 'The last version that served before it.' })),
      image: t.String(),
      memory: t.Number(),
      timeout: t.Number(),
      idle_timeout: t.Number(),
      config: configSchema,
      settings: t.Record(t.String(), t.String(), {
        description: 'Its own settings, such as `health-path`, as text.',
      }),
      differing_secrets: t.Optional(
        t.Array(t.String(), {
          description: 'The names of the secrets that a switch to it changes.',
        }),
      ),
      warning: t.Optional(t.String({ description: 'Set if it has an older image of a database.' })),
      url: t.Nullable(t.String({ description: 'The URL of the first trigger, for this version.' })),
      invoke_url: t.String(),
      created_at: updatedAtSchema,
      author: t.Nullable(t.String({ description: 'The actor that deployed it.' })),
      commit: t.Nullable(t.String({ description: 'The `Fnd-Git-Commit` header of that request.' })),
    },
    { title: 'Version', description: 'The code, config and limits of one deploy.' },
  )
export type WireVersion = Json<typeof versionSchema>

const snapshotsSchema = (description: string) =>
  t.Array(t.Object({ volume_id: t.String(), volume: t.String(), number: t.Number() }), {
    description,
  })

export const deployRecordSchema = () =>
  t.Object(
    {
      number: t.Number(),
      kind: recent(
        t.UnionEnum(['deploy', 'change', 'rollback', 'restore', 'unfinished', 'record'], {
          description:
            'The last two are no releases. `unfinished` stands for the deploys that have failed ' +
            'or are running, and `record` for a failed or undone deploy or a rollback of 0.9.0.',
        }),
      ),
      served: recent(t.Boolean({ description: 'Its rollouts have succeeded.' })),
      summary: recent(t.Nullable(t.String({ description: 'Describes a change by hand.' }))),
      to: recent(t.Nullable(t.Number({ description: 'For a rollback: the release it went to.' }))),
      created_at: updatedAtSchema,
      author: t.String(),
      commit: t.Nullable(t.String({ description: 'The `Fnd-Git-Commit` header of the deploy.' })),
      files: t.Array(t.String(), {
        description: "The newest item that has any names the project's files.",
      }),
      profiles: t.Array(t.String()),
      functions: t.Array(
        t.Object({
          name: t.String(),
          version: t.Nullable(
            t.Number({ description: 'Null if the deploy removed the function.' }),
          ),
          changed: t.Boolean(),
        }),
        { description: 'All that the deploy changed, and about 200 of the others at most.' },
      ),
      app_changed: t.Boolean({ description: "The app's own config or settings changed." }),
      is_own: t.Optional(
        t.Boolean({ description: "The deploy has the request's `Fnd-Deploy-Id`." }),
      ),
      incomplete: t.Boolean({
        description: 'The deploy has failed or is still running.',
      }),
      snapshots: snapshotsSchema('Taken before its first job or release command.'),
      failed_snapshots: recent(snapshotsSchema('Those of the first failed deploy before it.')),
      undoes: t.Nullable(t.Number({ description: 'For a rollback: the release that it left.' })),
      undone_by: t.Nullable(t.Number()),
    },
    { title: 'DeployRecord', description: 'A release of an app, or an unfinished deploy.' },
  )
export type WireDeployRecord = Json<typeof deployRecordSchema>

const trafficBody = wireObject(
  {
    shares: t.Record(t.String(), t.Number(), {
      description: 'Whole percentages by version number: `{"7": 10}`.',
    }),
  },
  'Replaces all shares. The current version gets the rest; a version with 100 becomes current.',
)

const rolloutSchema = () =>
  t.Object(
    {
      app: t.String(),
      fn: t.String(),
      fn_id: t.String(),
      state: t.UnionEnum(['running', 'failed', 'warming'], {
        description:
          '`warming`: the new version serves, and its kept instances are still starting.',
      }),
      id: t.Optional(t.String({ description: 'The `Fnd-Rollout-Id` of the latest change.' })),
      serving_version: t.Optional(
        t.Number({ description: 'The version that it replaces, unless that is the current one.' }),
      ),
      has_volume: t.Optional(t.Boolean({ description: 'The old version stops first.' })),
      call_id: t.Optional(t.String({ description: 'That of the scheduled command.' })),
      waits_for: t.Optional(
        t.String({
          description:
            '`workers` to start, a `release` or a scheduled `command` to end, its turn in its replica `group`, or the `home` of its volume to respond.',
        }),
      ),
      stops_first: t.Optional(
        t.Boolean({ description: 'The old version exits before the new one starts.' }),
      ),
      has_pause: t.Boolean({
        description: 'Calls wait, because both versions do not fit at once.',
      }),
      nodes: t.Array(t.Object({ id: t.Number(), state: t.String() })),
      failure: t.Optional(
        t.Object({
          reason: t.String(),
          output: t.String({ description: 'Empty once the node that failed has restarted.' }),
          is_skipped: t.Optional(
            t.Boolean({ description: 'Another member of its group has failed on it, or is down.' }),
          ),
        }),
      ),
    },
    {
      title: 'Rollout',
      description: 'The replacement of the instances of a function after a change.',
    },
  )
export type RolloutStatus = Json<typeof rolloutSchema>

const rootErrorSchema = () =>
  t.Object({
    app: t.String(),
    fn: t.String(),
    fn_id: t.String(),
    status: t.Number(),
    age_ms: t.Number({ description: 'The time since that response.' }),
  })
export type RootError = Json<typeof rootErrorSchema>

const rolloutListSchema = () =>
  t.Object(
    {
      ...listOf(rolloutSchema)().properties,
      root_errors: t.Optional(
        t.Array(rootErrorSchema(), {
          description:
            'Once no rollout runs: the services whose new instance responded to `GET /` with 5xx.',
        }),
      ),
    },
    { title: 'RolloutList' },
  )
export type RolloutList = Json<typeof rolloutListSchema>

const restartBody = wireObject(
  {
    stop_first: t.Optional(
      t.Boolean({ description: 'Stop the old instances at once, without a rollout.' }),
    ),
  },
  'How to restart.',
)

const attemptBody = wireObject(
  {
    id: t.Optional(t.String({ maxLength: 64, description: 'Set to report that it has failed.' })),
    fns: t.Optional(
      t.Array(t.String(), { description: 'The names of the deployed functions (default: all).' }),
    ),
    rolls_back: t.Optional(
      t.Boolean({
        description: 'The client undoes a failure itself, so no rollback is held back.',
      }),
    ),
  },
  'A deploy that begins or has failed.',
)

const attemptSchema = () =>
  t.Object(
    { id: t.String({ description: 'Take the deploy lock with this `Fnd-Deploy-Id`.' }) },
    { title: 'DeployAttempt' },
  )

const settledSchema = () =>
  t.Object(
    {
      attempt: t.Nullable(
        t.Object({
          author: t.String(),
          created_at: updatedAtSchema,
          changed: t.Boolean({
            description: 'It, or another recent failure, has changed the function.',
          }),
        }),
      ),
    },
    { title: 'SettledAttempt' },
  )

export const versionRoutes = group({ tag: 'Functions', isReplicated: true })({
  'POST /fnd/v1/deploy-attempts/:app': {
    summary: 'Report that a deploy begins or has failed',
    description:
      'For ten minutes, the next rollback then undoes only what failed deploys have stored. The ' +
      'deploy saves its release when its success is reported.',
    params: t.Object({ app: t.String() }),
    body: attemptBody,
    response: json(attemptSchema, 'The attempt'),
    errors: [400, 503],
  },
  'DELETE /fnd/v1/deploy-attempts/:app/:id': {
    summary: 'Report that a deploy has succeeded',
    description: 'Send it while the deploy holds its lock.',
    params: t.Object({ app: t.String(), id: t.String() }),
    response: noBody(),
    errors: [503],
  },
  'DELETE /fnd/v1/fns/:fn_id/deploy-attempt': {
    summary: 'Take the unfinished deploy of a function, before rolling it back',
    description: 'If that deploy has not changed the function, a rollback would undo a good one.',
    params: fnParams,
    response: json(settledSchema, 'The attempt, which the next request no longer finds'),
    errors: [404, 503],
  },
  'GET /fnd/v1/apps/:app_id/deploys': {
    summary: 'List the releases of an app',
    params: appParams,
    response: json(listOf(deployRecordSchema), 'Newest first'),
    errors: [404],
  },
  'GET /fnd/v1/fns/:fn_id/versions': {
    summary: 'List the versions of a function',
    description: 'Each version has its share of the calls and its own URL.',
    params: fnParams,
    response: json(listOf(versionSchema), 'Newest first'),
    errors: [404],
  },
  'PUT /fnd/v1/fns/:fn_id/traffic': {
    summary: 'Split traffic between the versions of a function',
    description: 'To roll back, give 100 to an earlier version.',
    note: '`shares` are in percent, such as `{"7": 10}`.',
    params: fnParams,
    body: trafficBody,
    response: json(listOf(versionSchema), 'Newest first'),
    errors: [400, 404, 409],
  },
  'GET /fnd/v1/apps/:app_id/rollouts': {
    summary: "List the rollouts of an app's functions",
    description: 'The list is empty when every function serves as it is stored.',
    note: 'It has the [rollouts](file-formats.md#waiting-for-a-rollout) that run or have failed.',
    params: appParams,
    response: json(rolloutListSchema, 'Those that run or have failed'),
    errors: [404],
  },
  'GET /fnd/v1/fns/:fn_id/rollouts': {
    summary: 'Show the rollout of a function',
    description: 'The list is empty when every function serves as it is stored.',
    params: fnParams,
    response: json(rolloutListSchema, 'Those that run or have failed'),
    errors: [404],
  },
  'POST /fnd/v1/fns/:fn_id/restart': {
    summary: 'Restart a function',
    description: 'Replaces its instances and processes by a rollout of what is stored.',
    note: 'With `stop_first`, the old instances stop at once.',
    params: fnParams,
    body: restartBody,
    response: noBody('The restart has begun or finished; see `Fnd-Rollout`'),
    errors: [404, 409],
  },
})
