import { useSignal } from '@preact/signals'
import { namesOfCreated } from '../../../model/created-tokens.ts'
import type { WireAccessToken } from '../../../wire/operations/access.ts'
import { commands } from '../../lib/commands.ts'
import { href } from '../../lib/route.ts'
import { api } from '../../state/api.ts'
import type { Attempt } from '../../state/attempt.ts'
import { useQuery } from '../../state/query.ts'
import { identity } from '../../state/session.ts'
import { Badge, Button, Command, Notice, State, Time } from '../../ui/basics.tsx'
import { Action, openDialog } from '../../ui/dialog.tsx'
import { Field } from '../../ui/fields.tsx'
import { Card, Empty, Loaded } from '../../ui/layout.tsx'
import { type Column, currentOffset, Pager, Table } from '../../ui/table.tsx'

const size = 20

function Revoke({ token: { name, created } }: { token: WireAccessToken }) {
  const keeps = useSignal(false)
  const others = namesOfCreated(created)
  const ended = keeps.value ? [name] : [name, ...others]
  const own = ended.find(one => one === identity.value?.name)
  const run = async (attempt: Attempt) => {
    const query = { keep_created: keeps.value ? 'true' : undefined }
    await attempt.change('DELETE /fnd/v1/tokens/:name', { name, query })
    return `Revoked ${ended.join(', ')}`
  }
  return (
    <Action
      title={`Revoke ${name}?`}
      verb="Revoke"
      isDestructive
      command={commands.revokeToken(name, keeps.value)}
      run={run}
    >
      <p>
        Every person and pipeline that uses this token loses access at once, for good.
        {own && ` You are signed in with ${own === name ? 'it' : own}.`}
      </p>
      {others.length > 0 && (
        <div class="field">
          <p>
            These were made with it, and {keeps.value ? 'stay valid' : 'are revoked too'}:{' '}
            {others.join(', ')}.
          </p>
          <label class="check">
            <input
              type="checkbox"
              checked={keeps.value}
              onChange={event => {
                keeps.value = event.currentTarget.checked
              }}
            />
            Keep the tokens that were made with it
          </label>
        </div>
      )}
    </Action>
  )
}

const columns: Column<WireAccessToken>[] = [
  {
    title: 'Name',
    cell: ({ name }) => (
      <a class="name" href={href(['access'], { actor: name })}>
        {name}
      </a>
    ),
  },
  {
    title: 'Role',
    cell: ({ role }) => <Badge tone={role === 'admin' ? 'info' : 'neutral'}>{role}</Badge>,
  },
  { title: 'App', cell: ({ app }) => <span class={app ? 'name' : 'muted'}>{app ?? 'All'}</span> },
  { title: 'Last used', cell: one => <Time at={one.last_used_at} absent="Never" /> },
  {
    title: 'Expires',
    cell: ({ expires_at: at }) =>
      at && Date.parse(at) < Date.now() ? <State of="expired" /> : <Time at={at} absent="Never" />,
  },
  { title: 'Created by', kind: 'minor', cell: one => one.created_by },
  {
    title: 'Actions',
    kind: 'actions',
    cell: one => (
      <Button label={`Revoke ${one.name}`} onClick={() => openDialog(<Revoke token={one} />)}>
        Revoke
      </Button>
    ),
  },
]

export function Tokens() {
  const query = useQuery(api('GET /fnd/v1/tokens'))
  const offset = currentOffset()
  const create = (
    <Button kind="primary" icon="plus" onClick={() => openDialog(<Create />)}>
      Create token
    </Button>
  )
  const empty = (
    <Empty icon="access" title="No tokens yet">
      Give each person and pipeline its own, which you can limit and revoke.
    </Empty>
  )
  return (
    <Card title="Tokens" actions={create}>
      <Loaded query={query}>
        {({ items }) => (
          <>
            <Table
              rows={items.slice(offset, offset + size)}
              keyOf={one => one.name}
              columns={columns}
              empty={empty}
            />
            <Pager total={items.length} size={size} />
          </>
        )}
      </Loaded>
    </Card>
  )
}

const roles = {
  read: 'read: status, logs and settings, without their values',
  invoke: 'invoke: make calls',
  deploy: 'deploy: change apps and queues',
  admin: 'admin: everything',
}
const lifetimes = {
  '1d': '1 day',
  '30d': '30 days',
  '90d': '90 days',
  '365d': '1 year',
  '': 'Never',
}

function Create() {
  const [name, role, app, ttl] = [useSignal(''), useSignal('read'), useSignal(''), useSignal('90d')]
  const isAdmin = role.value === 'admin'
  const options = { role: role.value, app: isAdmin ? '' : app.value.trim(), ttl: ttl.value }
  const run = async (attempt: Attempt) => {
    const { token = '', warning } = await attempt.change('POST /fnd/v1/tokens', {
      body: {
        name: name.value,
        role: options.role,
        app: options.app || undefined,
        ttl_s: Number.parseInt(options.ttl, 10) * 86_400 || undefined,
      },
    })
    return (
      <>
        <p>Store it now. It is not shown again.</p>
        <Command text={token} what="token" />
        {warning && <Notice tone="warn">Note that {warning}.</Notice>}
      </>
    )
  }
  const command = commands.createToken(name.value || 'NAME', options)
  return (
    <Action title="Create a token" verb="Create" command={command} run={run}>
      <Field label="Name" value={name} hint="The audit log shows it as the actor." required />
      <Field label="Role" value={role} options={roles} />
      {!isAdmin && <Field label="App" value={app} placeholder="All apps" />}
      <Field label="Expires after" value={ttl} options={lifetimes} />
    </Action>
  )
}
