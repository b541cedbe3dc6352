import { auditTarget } from '../../../base/format.ts'
import type { WireAuditRecord } from '../../../wire/access.ts'
import { commands } from '../../lib/commands.ts'
import { api } from '../../state/api.ts'
import { route } from '../../state/location.ts'
import { useQuery } from '../../state/query.ts'
import { can } from '../../state/session.ts'
import { Badge, Time } from '../../ui/basics.tsx'
import { Filter } from '../../ui/fields.tsx'
import { Card, Empty, Loaded, View } from '../../ui/layout.tsx'
import { type Column, CursorPager, Table } from '../../ui/table.tsx'
import { Tokens } from './tokens.tsx'

export function Access() {
  const { actor, app, action } = route.value.params
  if (!can('admin')) {
    return (
      <View title="Access">
        <Empty icon="access" title="Tokens and the audit log need the role admin" />
      </View>
    )
  }
  const command =
    actor || app || action ? commands.audit({ actor, app, action }) : commands.tokens()
  return (
    <View title="Access" command={command}>
      <Tokens />
      <Audit />
    </View>
  )
}

const columns: Column<WireAuditRecord>[] = [
  {
    title: 'Action',
    cell: ({ action }) => <Badge tone={action === 'refused' ? 'bad' : 'neutral'}>{action}</Badge>,
  },
  { title: 'Actor', cell: one => <span class="name">{one.actor}</span> },
  {
    title: 'Target',
    cell: one => auditTarget(one) && <span class="clip">{auditTarget(one)}</span>,
  },
  { title: 'Summary', kind: 'wrap', cell: one => one.summary },
  { title: 'From', kind: 'minor', cell: one => <span class="muted">{one.address}</span> },
  { title: 'Time', kind: 'number', cell: one => <Time at={one.time} /> },
]

function Audit() {
  const { actor, app, action, cursor } = route.value.params
  const target = api('GET /fnd/v1/audit', { query: { actor, app, action, cursor, per_page: 25 } })
  const page = useQuery(target, { keepsData: true })
  const filters = (
    <>
      <Filter param="actor" label="Actor" />
      <Filter param="app" label="App" suggests="app" />
      <Filter param="action" label="Action, such as fn" />
    </>
  )
  return (
    <Card title="Audit log" actions={filters}>
      <Loaded query={page}>
        {({ items, next_cursor: next }) => (
          <>
            <Table
              rows={items}
              keyOf={one => one.id}
              columns={columns}
              empty={<Empty title={next ? 'No recent record matches' : 'No records match'} />}
            />
            <CursorPager next={next} />
          </>
        )}
      </Loaded>
    </Card>
  )
}
