/** Deploys of a function or a project, with their trial starts and release commands. */
import { t } from 'elysia'
import { annotationsSchema, appParams, listOf, optional, recent, wireObject } from './fields.ts'
import { tcpPortsSchema } from './functions.ts'
import {
  appSchema,
  fnSchema,
  storedAppSchema,
  storedFnSchema,
  storedTriggerSchema,
} from './objects.ts'
import { group, type Json, json, jsonLines, noBody } from './route.ts'
import { deployRecordSchema, versionSchema } from './versions.ts'

const percentSchema = t.Number({
  multipleOf: 1,
  minimum: 0,
  maximum: 100,
  description: 'The share of calls that a new version gets. Default 100: it becomes current.',
})

const hostSchemas = {
  host: t.Optional(
    t.Union([t.String(), t.Array(t.String())], {
      description: "The trigger's `fnd.io/host`. An empty list removes it. Default: unchanged.",
    }),
  ),
  share_host: t.Optional(
    t.Boolean({ description: '`host` may be a path under a host name of another app.' }),
  ),
  redirect_www: t.Optional(
    t.Boolean({ description: "The trigger's `fnd.io/redirect-www`. Default: unchanged." }),
  ),
}

const deployBody = wireObject(
  {
    ...fnSchema.properties,
    app: t.String({ description: 'Name of the app, which is created if it does not exist.' }),
    has_trigger: t.Optional(
      t.Boolean({ description: 'Create or update a trigger. Otherwise triggers are unchanged.' }),
    ),
    source: optional("The trigger's path. Default: unchanged, or the function's name."),
    ...hostSchemas,
    percent: t.Optional(percentSchema),
    is_app: t.Optional(
      t.Boolean({ description: 'The code has its own routes, so `/*` is appended to the source.' }),
    ),
    check: t.Optional(
      t.Boolean({
        description:
          'Start a service that holds state, and fail if it does not start. The deploy is stored ' +
          'either way. Default: whether this node has just postponed its trial start.',
      }),
    ),
  },
  'A function, its app and its trigger, identified by name.',
)
export type DeployInput = typeof deployBody.static

const deploySchema = () =>
  t.Object(
    {
      app: storedAppSchema(),
      fn: storedFnSchema(),
      trigger: t.Nullable(storedTriggerSchema()),
      version: versionSchema(),
      processes: t.Optional(
        t.Record(t.String(), t.Number(), { description: "Counts of a Procfile's other types." }),
      ),
      has_web: t.Optional(t.Boolean({ description: 'False for a service without HTTP.' })),
      tcp: t.Optional(tcpPortsSchema()),
      widened_from: optional('The former exact source, which is now a prefix for all versions.'),
      start: t.Optional(
        t.Object(
          {
            status: t.Optional(t.Number({ description: 'The status of its response.' })),
            skipped: optional('Why it had no trial start, such as a lack of memory.'),
          },
          { description: 'The start of a web service, if the request has checked it.' },
        ),
      ),
    },
    { title: 'Deploy', description: 'The objects after the deploy.' },
  )
export type WireDeploy = Json<typeof deploySchema>

const trigger = t.Object({
  name: t.String(),
  source: t.String(),
  annotations: t.Optional(annotationsSchema),
})
export type ProjectTrigger = typeof trigger.static

const fn = wireObject(
  {
    ...t.Omit(fnSchema, ['name']).properties,
    name: t.String(),
    triggers: t.Optional(
      t.Array(trigger, { description: 'Default: one trigger, built from `source` and `host`.' }),
    ),
    source: optional('`/*` is appended if the code has its own routes.'),
    is_app: t.Optional(
      t.Boolean({ description: 'The code has its own routes. Default: as `check` finds.' }),
    ),
    ...hostSchemas,
    detect: t.Optional(
      t.Boolean({ description: '`check` finds out whether the image is a web service.' }),
    ),
    keep_finished: t.Optional(
      t.Boolean({ description: 'Do not run the service again if it is finished and unchanged.' }),
    ),
    try_node: t.Optional(
      t.Boolean({
        description:
          'Its commands need Node. If it is a new web service without a `runtime`, it gets ' +
          '`node` if every node has a version that fits, and otherwise `embedded`.',
      }),
    ),
    secrets: t.Optional(
      t.Record(t.String(), t.String(), {
        description:
          'Its own secrets, which are stored together with it. They replace those that earlier ' +
          'deploys have sent in this field.',
      }),
    ),
    declared_schedules: t.Optional(
      t.Array(t.String(), {
        description: 'The names of its schedules. Those that only earlier lists had are removed.',
      }),
    ),
    declares_triggers: t.Optional(
      t.Boolean({ description: 'Its triggers replace those of earlier requests with this field.' }),
    ),
    requires: t.Optional(
      t.Array(t.String(), { description: 'Variables that must be set in config or as secrets.' }),
    ),
  },
  'A function, identified by its name.',
)
export type ProjectFn = typeof fn.static

const flag = (description: string) => t.Optional(t.Boolean({ description }))

const names = (description: string) =>
  t.Optional(t.Array(t.String({ maxLength: 4096 }), { maxItems: 200, description }))

const projectBody = wireObject(
  {
    ...t.Omit(appSchema, ['name']).properties,
    name: t.String({ description: 'Name of the app, which is created if it does not exist.' }),
    functions: t.Array(fn),
    redis: flag('Enable or disable Redis. Disabling deletes its keys.'),
    is_whole: flag('The request describes the whole app, not only some of its functions.'),
    rest: t.Optional(
      t.Object(
        {
          is_whole: t.Optional(t.Boolean()),
          functions: t.Array(t.Pick(fn, ['name', 'image', 'annotations'])),
        },
        {
          description:
            'For one part of a deploy: the whole project, by which named volumes are placed.',
        },
      ),
    ),
    all_names: t.Optional(
      t.Array(t.String(), {
        description:
          'For one part of a deploy: all functions of the project, which shows what it renames.',
      }),
    ),
    service_names: t.Optional(
      t.Array(t.String(), {
        maxItems: 1000,
        description:
          'Names and aliases of services that later requests of this deploy will store. They ' +
          'resolve within the app from now on.',
      }),
    ),
    is_single: flag(
      'The request has one function, and comes from no project file. The function counts as ' +
        'changed, and `source` selects its trigger by the path.',
    ),
    run_once: t.Optional(
      t.Array(t.String(), {
        description:
          'Only for `/projects/release`: run these stored services with `fnd.io/run-once`.',
      }),
    ),
    run_versions: t.Optional(
      t.Record(t.String(), t.Number(), {
        description: 'The version to run, by the names in `run_once`. Default: the current one.',
      }),
    ),
    is_partial: flag('The deploy has further functions to store after this request.'),
    files: names("The project's files, for the release."),
    profiles: names('The active profiles, for the release.'),
    check_required: flag('With `dry_run`: fail if a required variable or secret is missing.'),
    settings_version: t.Optional(
      t.Number({
        description:
          "The command version up to which the client knows the settings, by default the server's. `prune` keeps newer ones. A stated version below 12 is refused.",
      }),
    ),
    prune: flag('Remove everything that the request does not mention.'),
    check: flag(
      'Start each changed bundle once before anything is changed. A service that holds state is ' +
        'started afterwards instead, and its failure leaves the changes stored.',
    ),
    dry_run: flag('Only report the changes.'),
    percent: t.Optional(percentSchema),
  },
  'An app with its functions and their triggers.',
)
export type ProjectInput = typeof projectBody.static

const changeSchema = () =>
  t.Object({
    action: t.UnionEnum(['create', 'update', 'delete', 'keep'], {
      description: '`keep` marks something that `prune` would remove or reset.',
    }),
    kind: t.UnionEnum(['app', 'function', 'trigger']),
    name: t.String({ description: '`app`, `app/function` or `app/function/trigger`.' }),
    details: t.Array(t.String(), { description: 'Readable text. Never contains config values.' }),
    paused: t.Optional(t.Array(t.String(), { description: "The function's paused schedules." })),
  })
export type ProjectChange = Json<typeof changeSchema>

const projectSchema = () =>
  t.Object(
    {
      changes: t.Array(changeSchema()),
      warnings: t.Optional(t.Array(t.String())),
      functions: t.Array(deploySchema(), {
        description: 'A `Deploy` for each function; none in a dry run.',
      }),
    },
    { title: 'Project', description: 'What a deploy changed, or would change.' },
  )

const rollbackBody = wireObject(
  {
    to: t.Optional(
      t.Number({
        description: 'The release. Default: the last that served before the present state.',
      }),
    ),
    deploy: t.Optional(t.Number({ description: 'Fail unless this is the newest number to undo.' })),
    alone: flag("Go back to before the deploy that has the request's `Fnd-Deploy-Id`."),
    dry_run: flag('Only report the changes.'),
  },
  'The rollback of an app.',
)
export type RollbackInput = typeof rollbackBody.static

const rollbackSchema = () =>
  t.Object(
    {
      deploy: deployRecordSchema(),
      to: recent(t.Nullable(t.Number({ description: 'The release. Null if it is held back.' }))),
      failed_tries: t.Array(deployRecordSchema(), { description: 'Empty, except from 0.9.0.' }),
      changes: t.Array(changeSchema(), { description: '`keep` marks what is not taken back.' }),
      warnings: t.Array(t.String()),
      next: t.Nullable(t.Number({ description: 'The deploy that another rollback would undo.' })),
    },
    { title: 'Rollback', description: 'The deploy that a rollback undoes, and what that changes.' },
  )
export type WireRollback = Json<typeof rollbackSchema>

const trialSchema = () =>
  t.Object(
    {
      took_ms: t.Number({ description: 'How long the start took.' }),
      is_app: t.Boolean({
        description: 'The code has its own routes, so its trigger should be a prefix: `/shop/*`.',
      }),
      status: t.Optional(t.Number({ description: "The status of a web service's response." })),
      is_service: t.Optional(
        t.Boolean({ description: 'With `detect`: the image is a web service.' }),
      ),
      warning: optional('With `detect`: why the image started in neither way.'),
      runtime: optional('The runtime of a web service.'),
      skipped: optional('Why a web service was not started, such as a lack of memory.'),
      is_postponed: t.Optional(
        t.Boolean({ description: 'The service holds state, so deploy it with `check` instead.' }),
      ),
    },
    { title: 'Trial', description: 'A successful trial start.' },
  )

/** `notice` needs `Prefer: notices`. `waiting` means that another deploy has the lock. */
const releaseEventSchema = () =>
  t.Union([
    t.Object({ event: t.Literal('notice'), code: t.String(), message: t.String() }),
    t.Object({ event: t.Literal('waiting') }),
    t.Object({ event: t.Literal('started'), fn: t.String(), command: t.String() }),
    t.Object({ event: t.Literal('output'), text: t.String() }),
    t.Object({
      event: t.Literal('failed'),
      fn: t.Optional(t.String()),
      message: t.String(),
      cause: optional(
        '`aborted`, `out-of-memory`, `node-memory`, or for a job `exit`, if one applies.',
      ),
    }),
    t.Object({ event: t.Literal('done') }),
  ])
export type ReleaseEvent = Json<typeof releaseEventSchema>

const releaseSchema = () =>
  t.Object(
    { fn: t.String(), node: t.Number() },
    { title: 'ReleaseCommand', description: 'The release command of a service, on one node.' },
  )

const releaseDescription =
  'Takes the body of the deploy, validates it, and changes nothing. `event` is `waiting`, ' +
  '`started`, `output`, and finally `failed` or `done`. Without `Fnd-Deploy-Id`, the request ' +
  "takes the app's lock itself, so keep the response open until the deploy is finished."

const lockSchema = () =>
  t.Object(
    {
      id: t.String({ description: 'Send it as `Fnd-Deploy-Id` with each request of the deploy.' }),
      is_held: t.Boolean(),
      has_header: t.Boolean({
        description: 'The request had `Fnd-Deploy-Id`. Send `none` at first, to test a proxy.',
      }),
      other: t.Optional(
        t.Object(
          { holder: t.String(), age_ms: t.Number() },
          { description: 'The deploy that has the lock, or whose abandoned lock was taken over.' },
        ),
      ),
      running: t.Array(t.String(), { description: 'The services whose commands are running.' }),
      missing_nodes: t.Array(t.Number(), { description: 'The nodes that did not respond.' }),
    },
    { title: 'DeployLock', description: "The result of an attempt to take an app's lock." },
  )
export type WireDeployLock = Json<typeof lockSchema>

const abortedSchema = () =>
  t.Object({
    ...listOf(releaseSchema)().properties,
    lock_holder: optional("Whose deploy had the app's lock."),
  })

const app = t.String({ description: 'Name of the app, which need not exist yet.' })
const lockParams = t.Object({ app, id: t.String({ description: 'Id of the lock.' }) })

export const deployRoutes = {
  ...group({ tag: 'Functions', isReplicated: true })({
    'POST /fnd/v1/deploys': {
      summary: 'Deploy a function and its trigger',
      description: 'Atomic: if the path is already in use, nothing changes.',
      note: 'It creates or updates the app, the function and the trigger by name.',
      body: deployBody,
      response: json(deploySchema, 'The deployed objects'),
      errors: [400, 409, 413, 502, 504],
    },
  }),
  ...group({ tag: 'Apps', isReplicated: true })({
    'POST /fnd/v1/apps/:app_id/rollback': {
      summary: 'Take an app back to an earlier release',
      description:
        'Applies all changes atomically. No job runs, and data stays as it is. If a failed ' +
        'deploy holds it back, it changes nothing, and reports the deploy number 0.',
      params: appParams,
      body: rollbackBody,
      response: json(rollbackSchema, 'The changes'),
      errors: [400, 404, 409],
    },
    'POST /fnd/v1/projects': {
      summary: 'Deploy an app with its functions and triggers',
      description: 'Applies all changes atomically.',
      note: '`dry_run` only lists the changes to the [project](../topics/projects.md#deploying-a-project).',
      body: projectBody,
      response: json(projectSchema, 'The changes'),
      errors: [400, 409, 413, 502],
    },
  }),
  ...group({ tag: 'Functions' })({
    'POST /fnd/v1/trials': {
      summary: 'Test that code starts, without deploying it',
      description:
        'Uses the config that the function would have. A failure returns the error that callers ' +
        'would get; for a web service, its field `failure` has the cause and the output.',
      note: 'For a service that holds state it only responds with `is_postponed`, and `check` in the deploy [checks the real start](../topics/volumes.md#the-first-start). `host` sets the `Host` of the health check.',
      body: fnSchema,
      query: t.Object({
        app: t.String({ description: 'Name of its app, which need not exist yet.' }),
        detect: optional('`true` tries an image as a function, and then as a web service.'),
        host: optional(
          'The `Host` of the health check, if the deploy changes it. Commas separate several.',
        ),
      }),
      response: json(trialSchema, 'The code started'),
      errors: [400, 404, 502, 503, 504],
    },
    'POST /fnd/v1/deploys/release': {
      summary: 'Run the release commands of a deploy',
      description: releaseDescription,
      note: 'The output of the [release commands](../topics/deploys.md#running-a-migration) is streamed as JSON lines.',
      body: deployBody,
      response: jsonLines(releaseEventSchema),
      errors: [400, 409, 413, 503],
    },
    'POST /fnd/v1/deploy-locks/:app': {
      summary: 'Take the deploy lock of an app',
      description: 'Until `is_held` is true, repeat the request with its `id` as `Fnd-Deploy-Id`.',
      params: t.Object({ app }),
      response: json(lockSchema),
      errors: [400, 409, 503],
    },
    'PUT /fnd/v1/deploy-locks/:app/:id': {
      summary: 'Renew a deploy lock',
      description:
        'Responds after 5 s; repeat it at once. Another deploy may take the lock when this ' +
        'connection breaks, or 30 s after the last response.',
      params: lockParams,
      response: noBody(),
      errors: [409, 503],
    },
    'DELETE /fnd/v1/deploy-locks/:app/:id': {
      summary: 'Release a deploy lock',
      params: lockParams,
      response: noBody(),
      errors: [503],
    },
    'DELETE /fnd/v1/releases/:app': {
      summary: 'Abort the running deploy of an app',
      description:
        'Stops its release commands and jobs on any node, and revokes its lock. Responds when ' +
        'they have stopped.',
      params: t.Object({ app }),
      response: json(abortedSchema, 'The commands that were running'),
      errors: [503],
    },
    'POST /fnd/v1/projects/release': {
      summary: "Run the release commands of a project's changed functions",
      description: releaseDescription,
      body: projectBody,
      response: jsonLines(releaseEventSchema),
      errors: [400, 409, 413, 503],
    },
  }),
}
