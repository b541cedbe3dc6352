import { useSignal } from '@preact/signals'
import type { ComponentChildren } from 'preact'
import { commands } from '../../lib/commands.ts'
import { capitalised, count, shortImage } from '../../lib/format.ts'
import type { App, Fn, FnMatch, List, Secret } from '../../lib/wire.ts'
import { request, url } from '../../state/api.ts'
import { useQuery } from '../../state/query.ts'
import { can } from '../../state/session.ts'
import { Badge, Button, Facts, Time } from '../../ui/basics.tsx'
import { Action, ask, openDialog } from '../../ui/dialog.tsx'
import { Field } from '../../ui/fields.tsx'
import { Card, Empty, Loaded } from '../../ui/layout.tsx'
import { type Column, Table } from '../../ui/table.tsx'

/** A variable or a secret. `value` is a secret's time. */
interface Entry {
  readonly name: string
  readonly value: string
  readonly isOfApp: boolean
}

type Kind = 'variable' | 'secret'
const replaces = 'Running instances are replaced.'

export function Settings({ fn, details }: { fn: FnMatch; details: Fn }) {
  const app = useQuery<App>(url(`/v2/apps/${fn.app_id}`))
  const own = useQuery<List<Secret>>(url(`fns/${fn.fn_id}/secrets`))
  const shared = useQuery<List<Secret>>(url(`apps/${fn.app_id}/secrets`))
  const times = (list?: List<Secret>) =>
    Object.fromEntries(list?.items.map(one => [one.name, one.updated_at]) ?? [])
  const add = (kind: Kind) =>
    can('deploy') && (
      <Button icon="plus" onClick={() => openDialog(<Edit fn={fn} kind={kind} />)}>
        Set {kind}
      </Button>
    )
  return (
    <div class="columns split">
      <div class="stack">
        <Card title="Config" actions={add('variable')}>
          <Loaded query={app}>
            {({ config }) => (
              <Entries fn={fn} kind="variable" rows={merge(details.config ?? {}, config ?? {})} />
            )}
          </Loaded>
        </Card>
        <Card title="Secrets" note="Values cannot be read" actions={add('secret')}>
          <Loaded query={own.data ? shared : own}>
            {() => (
              <Entries fn={fn} kind="secret" rows={merge(times(own.data), times(shared.data))} />
            )}
          </Loaded>
        </Card>
      </div>
      <Card title="Settings">
        <Facts of={factsOf(fn, details)} />
      </Card>
    </div>
  )
}

function merge(own: Record<string, string>, ofApp: Record<string, string>): Entry[] {
  return Object.entries({ ...ofApp, ...own })
    .map(([name, value]) => ({ name, value, isOfApp: !Object.hasOwn(own, name) }))
    .sort((a, b) => a.name.localeCompare(b.name))
}

function factsOf(fn: FnMatch, details: Fn): [string, ComponentChildren][] {
  const annotations = Object.entries(details.annotations)
    .filter(([key]) => !/^(fnproject\.io\/|fnd\.io\/(schedule\.|concurrency$))/.test(key))
    .map(([key, value]): [string, string] => [
      key.startsWith('fnd.io/') ? capitalised(key.slice(7).replaceAll('-', ' ')) : key,
      typeof value === 'string' ? value : JSON.stringify(value),
    ])
  return [
    ['Code', shortImage(details.image)],
    ['Memory', `${count(details.memory)} MiB`],
    ['Timeout', `${details.timeout} s`],
    ['Idle timeout', `${details.idle_timeout} s`],
    ['Concurrency', `${details.concurrency} per instance`],
    ['Isolation', details.isolation?.level],
    ...annotations,
    ['Id', <code key="id">{fn.fn_id}</code>],
  ]
}

function remove(fn: FnMatch, kind: Kind, name: string): void {
  const isSecret = kind === 'secret'
  ask({
    title: `Remove ${name}?`,
    verb: 'Remove',
    isDestructive: true,
    text: `${fn.function} loses this ${kind}, and its value is deleted. ${replaces}`,
    command: (isSecret ? commands.unsetSecret : commands.unsetConfig)(fn.function, name),
    async run() {
      if (isSecret) await request('PUT', url(`fns/${fn.fn_id}/secrets`), { unset: [name] })
      else await request('PUT', url(`/v2/fns/${fn.fn_id}`), { config: { [name]: '' } })
      return `Removed ${name}`
    },
  })
}

function Entries({ fn, kind, rows }: { fn: FnMatch; kind: Kind; rows: Entry[] }) {
  const buttons = (entry: Entry) => (
    <>
      <Button
        kind="quiet"
        label={`Edit ${entry.name}`}
        onClick={() => openDialog(<Edit fn={fn} kind={kind} entry={entry} />)}
      >
        Edit
      </Button>
      <Button
        kind="quiet"
        label={`Remove ${entry.name}`}
        onClick={() => remove(fn, kind, entry.name)}
      >
        Remove
      </Button>
    </>
  )
  const columns: Column<Entry>[] = [
    { title: 'Name', cell: ({ name }) => <code class="name">{name}</code> },
    kind === 'secret'
      ? { title: 'Set', kind: 'wrap', cell: ({ value }) => <Time at={value} /> }
      : { title: 'Value', kind: 'wrap', cell: ({ value }) => <code>{value.slice(0, 500)}</code> },
    {
      title: 'Actions',
      kind: 'actions',
      cell: one => (one.isOfApp ? <Badge>From the app</Badge> : can('deploy') && buttons(one)),
    },
  ]
  const empty = <Empty title={`No ${kind}s`} />
  return <Table rows={rows} keyOf={one => one.name} columns={columns} empty={empty} />
}

function Edit({ fn, kind, entry }: { fn: FnMatch; kind: Kind; entry?: Entry }) {
  const isSecret = kind === 'secret'
  const name = useSignal(entry?.name ?? '')
  const value = useSignal(isSecret ? '' : (entry?.value ?? ''))
  const run = async () => {
    const set = { [name.value]: value.value }
    const config = value.value === '' ? { empty_config: [name.value] } : { config: set }
    if (isSecret) await request('PUT', url(`fns/${fn.fn_id}/secrets`), { set })
    else await request('PUT', url(`/v2/fns/${fn.fn_id}`), config)
    return `Set ${name.value}`
  }
  const shown = name.value || 'NAME'
  const command = isSecret
    ? commands.setSecret(fn.function, shown)
    : commands.setConfig(fn.function, shown, value.value)
  return (
    <Action title={`Set a ${kind} of ${fn.function}`} verb="Save" command={command} run={run}>
      <Field label="Name" value={name} readOnly={entry !== undefined} required />
      <Field
        label="Value"
        value={value}
        rows={3}
        isSecret={isSecret}
        required={isSecret}
        hint={isSecret ? `It is encrypted, and cannot be read back. ${replaces}` : replaces}
      />
    </Action>
  )
}
