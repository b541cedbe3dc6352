/** The config and the secrets of an app, or of a function together with those of its app. */

import { useSignal } from '@preact/signals'
import type { BodyOf } from '../../wire/client.ts'
import type { WireApp, WireFn } from '../../wire/objects.ts'
import type { SecretsInput, WireSecret } from '../../wire/secrets.ts'
import { commands } from '../lib/commands.ts'
import { type Entry, type Kind, type Owner, overriderOf, sorted } from '../lib/environment.ts'
import { shortened } from '../lib/format.ts'
import { api } from '../state/api.ts'
import type { Attempt } from '../state/attempt.ts'
import { type Query, useQuery } from '../state/query.ts'
import { can } from '../state/session.ts'
import { Badge, Button, Notice, Time } from '../ui/basics.tsx'
import { Action, ask, openDialog } from '../ui/dialog.tsx'
import { Field } from '../ui/fields.tsx'
import { Card, Empty, Loaded } from '../ui/layout.tsx'
import { type Column, Table } from '../ui/table.tsx'

interface Scope {
  readonly app: Pick<WireApp, 'id' | 'name'>
  /** `name` is `app/function`. */
  readonly fn?: Pick<WireFn, 'id' | 'name' | 'config'>
}

/** What a change to the function or its app addresses, and what it affects. */
function targetOf({ app, fn }: Scope, owner: Owner) {
  if (fn && owner === 'function') {
    const fn_id = fn.id
    const effect = 'Running instances are replaced.'
    return {
      name: fn.name,
      title: fn.name,
      setConfig: (attempt: Attempt, body: BodyOf<'PUT /v2/fns/:fn_id'>) =>
        attempt.change('PUT /v2/fns/:fn_id', { fn_id, body }, 'stored'),
      setSecrets: (attempt: Attempt, body: SecretsInput) =>
        attempt.change('PUT /fnd/v1/fns/:fn_id/secrets', { fn_id, body }, 'stored'),
      effect,
    }
  }
  const { name, id: app_id } = app
  const effect = `Everything in ${name} restarts: its running instances are replaced.`
  return {
    name,
    title: `the app ${name}`,
    setConfig: (attempt: Attempt, body: BodyOf<'PUT /v2/apps/:app_id'>) =>
      attempt.change('PUT /v2/apps/:app_id', { app_id, body }, 'stored'),
    setSecrets: (attempt: Attempt, body: SecretsInput) =>
      attempt.change('PUT /fnd/v1/apps/:app_id/secrets', { app_id, body }, 'stored'),
    effect,
  }
}

function useEntries({ app: { id: app_id }, fn }: Scope): Query<Entry[]> {
  const app = useQuery(api('GET /v2/apps/:app_id', { app_id }))
  const own = useQuery(fn && api('GET /fnd/v1/fns/:fn_id/secrets', { fn_id: fn.id }))
  const shared = useQuery(api('GET /fnd/v1/apps/:app_id/secrets', { app_id }))
  if (!app.data || (fn && !own.data) || !shared.data) {
    return { error: app.error ?? own.error ?? shared.error }
  }
  const variables = (owner: Owner, config: WireApp['config']) =>
    Object.entries(config ?? {}).map(
      ([name, value]): Entry => ({ kind: 'variable', owner, name, value }),
    )
  const secrets = (owner: Owner, items: readonly WireSecret[]) =>
    items.map(({ name, updated_at: value }): Entry => ({ kind: 'secret', owner, name, value }))
  return {
    data: sorted([
      ...variables('app', app.data.config),
      ...variables('function', fn?.config),
      ...secrets('app', shared.data.items),
      ...secrets('function', own.data?.items ?? []),
    ]),
  }
}

export function Environment(scope: Scope) {
  const query = useEntries(scope)
  const { data: all } = query
  const add = (kind: Kind) =>
    all &&
    can('deploy') && (
      <Button icon="plus" onClick={() => openDialog(<Edit {...{ scope, kind, all }} />)}>
        Set {kind}
      </Button>
    )
  return (
    <div class="stack">
      <Card title="Config" actions={add('variable')}>
        <Loaded query={query}>{all => <Entries scope={scope} kind="variable" all={all} />}</Loaded>
      </Card>
      <Card title="Secrets" note="Values cannot be read" actions={add('secret')}>
        <Loaded query={query}>{all => <Entries scope={scope} kind="secret" all={all} />}</Loaded>
      </Card>
    </div>
  )
}

function remove(scope: Scope, { kind, owner, name }: Entry): void {
  const isSecret = kind === 'secret'
  const target = targetOf(scope, owner)
  ask({
    title: `Remove ${name} from ${target.title}?`,
    verb: 'Remove',
    isDestructive: true,
    text: `The value of this ${kind} is deleted. ${target.effect}`,
    command: (isSecret ? commands.unsetSecret : commands.unsetConfig)(target.name, name),
    async run(attempt) {
      if (isSecret) await target.setSecrets(attempt, { unset: [name] })
      else await target.setConfig(attempt, { config: { [name]: '' } })
      return `Removed ${name}`
    },
  })
}

interface EntriesProps {
  scope: Scope
  kind: Kind
  /** Entries of both kinds, since a secret overrides a variable. */
  all: readonly Entry[]
}

function Entries({ scope, kind, all }: EntriesProps) {
  const buttons = (entry: Entry) => {
    const label = `${kind} ${entry.name}${scope.fn && entry.owner === 'app' ? ' of the app' : ''}`
    const edit = () => openDialog(<Edit {...{ scope, kind, all, entry }} />)
    return (
      <>
        <Button kind="quiet" label={`Edit ${label}`} onClick={edit}>
          Edit
        </Button>
        <Button kind="quiet" label={`Remove ${label}`} onClick={() => remove(scope, entry)}>
          Remove
        </Button>
      </>
    )
  }
  const value = (entry: Entry) => {
    const overrider = overriderOf(entry, all, scope.fn?.name)
    return (
      <div class="lines">
        {kind === 'secret' ? (
          <Time at={entry.value} />
        ) : (
          <code class="value">{shortened(entry.value, 500)}</code>
        )}
        {overrider && (
          <small>
            <Badge tone="warn">Overridden</Badge> by {overrider}
          </small>
        )}
      </div>
    )
  }
  const columns: (Column<Entry> | false)[] = [
    {
      title: 'Name',
      cell: ({ name, owner }) => (
        <div class="lines">
          <code class="name">{name}</code>
          {scope.fn && owner === 'app' && <small>From the app</small>}
        </div>
      ),
    },
    { title: kind === 'secret' ? 'Set' : 'Value', kind: 'wrap', cell: value },
    can('deploy') && { title: 'Actions', kind: 'actions', cell: buttons },
  ]
  return (
    <Table
      rows={all.filter(one => one.kind === kind)}
      keyOf={one => `${one.owner} ${one.name}`}
      columns={columns}
      empty={<Empty title={`No ${kind}s`} />}
    />
  )
}

function Edit({ scope, kind, all, entry }: EntriesProps & { entry?: Entry }) {
  const isSecret = kind === 'secret'
  const typed = useSignal(entry?.name ?? '')
  // A pasted name often has a space at its end, which would make it a second variable.
  const name = entry?.name ?? typed.value.trim()
  const value = useSignal(isSecret ? '' : (entry?.value ?? ''))
  const choice = useSignal<string>(entry?.owner ?? (scope.fn ? 'function' : 'app'))
  const owner = choice.value === 'app' ? 'app' : 'function'
  const target = targetOf(scope, owner)
  const overrider = overriderOf({ kind, owner, name }, all, scope.fn?.name)
  const replaces =
    !entry && all.some(one => one.kind === kind && one.owner === owner && one.name === name)
  const run = async (attempt: Attempt) => {
    const set = { [name]: value.value }
    const config = value.value === '' ? { empty_config: [name] } : { config: set }
    if (isSecret) await target.setSecrets(attempt, { set })
    else await target.setConfig(attempt, config)
    return `Set ${name}${overrider ? `, but ${overrider} overrides it` : ''}`
  }
  const shown = name || 'NAME'
  const command = isSecret
    ? commands.setSecret(target.name, shown)
    : commands.setConfig(target.name, shown, value.value)
  const owners = {
    function: `Only ${scope.fn?.name}`,
    app: `Everything in ${targetOf(scope, 'app').title}`,
  }
  return (
    <Action
      title={`Set a ${kind} of ${target.title}`}
      verb={replaces ? 'Replace' : 'Save'}
      command={command}
      invalid={!entry && /\s/.test(name) ? 'A name cannot include a space.' : undefined}
      run={run}
    >
      <Field label="Name" value={typed} readOnly={entry !== undefined} required />
      <Field
        label="Value"
        value={value}
        rows={3}
        isSecret={isSecret}
        required={isSecret}
        hint={isSecret ? 'It is encrypted, and cannot be read back.' : undefined}
      />
      {entry || !scope.fn ? (
        <p>{target.effect}</p>
      ) : (
        <Field label="Applies to" value={choice} options={owners} hint={target.effect} />
      )}
      {replaces && (
        <Notice tone="warn">
          The {kind} {name} exists. This replaces its value
          {isSecret && ', which cannot be read back'}.
        </Notice>
      )}
      {overrider && (
        <Notice tone="warn">
          {scope.fn?.name ?? 'The app'} will not get this value, since {overrider} overrides {name}.
        </Notice>
      )}
    </Action>
  )
}
