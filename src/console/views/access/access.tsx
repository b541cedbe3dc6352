import { auditTarget } from '../../../base/format.ts'
import { type AuditRow, auditPageOf, hasFailed } from '../../lib/audit-rows.ts'
import { commands } from '../../lib/commands.ts'
import { localTime } from '../../lib/format.ts'
import { api } from '../../state/api.ts'
import { route } from '../../state/location.ts'
import { mapQuery, useQuery } from '../../state/query.ts'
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

const size = 25

function Summary({ main, records }: AuditRow) {
  return (
    <>
      {main.summary ||
        (main.action === 'fn.trial' && 'trial start before a deploy; it changes nothing')}
      {records.length > 1 && (
        <details class="steps">
          <summary>{records.length} records</summary>
          <ol>
            {records.toReversed().map(one => (
              <li key={one.id}>
                <span class="muted">{localTime(one.time).slice(11, 19)}</span>{' '}
                <Badge>{one.action}</Badge> {auditTarget(one)}{' '}
                {one !== main && <span class="muted">{one.summary}</span>}
              </li>
            ))}
          </ol>
        </details>
      )}
    </>
  )
}

const columns: Column<AuditRow>[] = [
  {
    title: 'Action',
    cell: ({ main }) => <Badge tone={hasFailed(main) ? 'bad' : 'neutral'}>{main.action}</Badge>,
  },
  { title: 'Actor', cell: ({ main }) => <span class="name">{main.actor}</span> },
  {
    title: 'Target',
    cell: ({ main }) =>
      auditTarget(main) && (
        <span class="clip" title={auditTarget(main)}>
          {auditTarget(main)}
        </span>
      ),
  },
  { title: 'Summary', kind: 'wrap', cell: row => <Summary {...row} /> },
  { title: 'From', kind: 'minor', cell: ({ main }) => <span class="muted">{main.address}</span> },
  { title: 'Time', kind: 'number', cell: ({ main }) => <Time at={main.time} /> },
]

function Audit() {
  const { actor, app, action, cursor } = route.value.params
  const target = api('GET /fnd/v1/audit', { query: { actor, app, action, cursor, per_page: 100 } })
  const records = useQuery(target, { keepsData: true })
  const page = mapQuery(records, data => auditPageOf(data.items, data.next_cursor, size))
  const filters = (
    <>
      <Filter param="actor" label="Actor" />
      <Filter param="app" label="App" suggests="app" />
      <Filter param="action" label="Action" />
    </>
  )
  return (
    <Card title="Audit log" actions={filters}>
      <Loaded query={page}>
        {({ rows, next }) => (
          <>
            <Table
              rows={rows}
              keyOf={row => row.main.id}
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
