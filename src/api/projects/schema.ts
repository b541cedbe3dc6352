import { t } from 'elysia'
import { hostSchemas, percentSchema } from '../deploy/deploys.ts'
import { annotationsSchema, appSchema, fnSchema, wireObject } from '../objects/schemas.ts'

const trigger = t.Object({
  name: t.String(),
  source: t.String(),
  annotations: t.Optional(annotationsSchema),
})

const fn = wireObject(
  {
    ...t.Omit(fnSchema, ['name']).properties,
    name: t.String(),
    triggers: t.Optional(
      t.Array(trigger, { description: 'Default: one trigger, built from `source` and `host`.' }),
    ),
    source: t.Optional(
      t.String({ description: '`/*` is appended if the code has its own routes.' }),
    ),
    is_app: t.Optional(
      t.Boolean({ description: 'The code has its own routes. Default: as `check` finds.' }),
    ),
    ...hostSchemas,
    requires: t.Optional(
      t.Array(t.String(), { description: 'Variables that must be set in config or as secrets.' }),
    ),
  },
  'A function, identified by its name.',
)

const flag = (description: string) => t.Optional(t.Boolean({ description }))

export const projectBody = wireObject(
  {
    ...t.Omit(appSchema, ['name']).properties,
    name: t.String({ description: 'Name of the app, which is created if it does not exist.' }),
    functions: t.Array(fn),
    redis: flag('Enable or disable Redis. Disabling deletes its keys.'),
    is_whole: flag('The request describes the whole app, not only some of its functions.'),
    prune: flag('Remove everything that the request does not mention.'),
    check: flag('Start each changed bundle once before anything is changed.'),
    dry_run: flag('Only report the changes.'),
    percent: t.Optional(percentSchema),
  },
  'An app with its functions and their triggers.',
)

const change = t.Object({
  action: t.UnionEnum(['create', 'update', 'delete', 'keep'], {
    description: '`keep` marks something that `prune` would remove or reset.',
  }),
  kind: t.UnionEnum(['app', 'function', 'trigger']),
  name: t.String({ description: '`app`, `app/function` or `app/function/trigger`.' }),
  details: t.Array(t.String(), { description: 'Readable text. Never contains config values.' }),
})

export const projectSchema = t.Object(
  {
    changes: t.Array(change),
    functions: t.Array(t.Any(), {
      description: 'A `Deploy` for each function; none in a dry run.',
    }),
  },
  { description: 'What a deploy changed, or would change.' },
)

export type ProjectInput = typeof projectBody.static
export type ProjectFn = typeof fn.static
export type ProjectTrigger = typeof trigger.static
export type ProjectChange = typeof change.static
