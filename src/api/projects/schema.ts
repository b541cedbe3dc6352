import { t } from 'elysia'
import { percentSchema } from '../fnd/deploys.ts'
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
      t.Array(trigger, { description: 'Default: one, made from `source` and `host`.' }),
    ),
    source: t.Optional(
      t.String({ description: 'Gets `/*` at its end where the code has its own routes.' }),
    ),
    host: t.Optional(t.String()),
    requires: t.Optional(
      t.Array(t.String(), { description: 'Variables that config or secrets must hold.' }),
    ),
  },
  'A function by name.',
)

const flag = (description: string) => t.Optional(t.Boolean({ description }))

export const projectBody = wireObject(
  {
    ...t.Omit(appSchema, ['name']).properties,
    name: t.String({ description: 'Name of the app, which is made if there is none.' }),
    functions: t.Array(fn),
    is_whole: flag('The request describes all of the app, and not only some functions.'),
    prune: flag('Remove what the request does not name.'),
    check: flag('Start each changed bundle once before anything is changed.'),
    dry_run: flag('Only report the changes.'),
    percent: t.Optional(percentSchema),
  },
  'An app with its functions and their triggers.',
)

const change = t.Object({
  action: t.UnionEnum(['create', 'update', 'delete', 'keep'], {
    description: '`keep`: `prune` would remove or reset it.',
  }),
  kind: t.UnionEnum(['app', 'function', 'trigger']),
  name: t.String({ description: '`app`, `app/function` or `app/function/trigger`.' }),
  details: t.Array(t.String(), { description: 'For people. Never holds a value of config.' }),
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
