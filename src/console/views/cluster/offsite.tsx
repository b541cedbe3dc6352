import type { VNode } from 'preact'
import { remarksOf } from '../../../offsite/remarks.ts'
import type { WireOffsite } from '../../../wire/operations/offsite.ts'
import { bytes, sentence } from '../../lib/format.ts'
import { api } from '../../state/api.ts'
import { useQuery } from '../../state/query.ts'
import { Badge, Notice, Time } from '../../ui/basics.tsx'
import { Card, Empty, Loaded } from '../../ui/layout.tsx'
import { type Column, Table } from '../../ui/table.tsx'

function PointState({ of }: { of: WireOffsite['points'][number] }): VNode {
  const isWhole = !of.is_damaged && of.is_complete !== false
  const words = [...(isWhole ? ['complete'] : []), ...remarksOf(of)]
  return <Badge tone={isWhole ? 'good' : 'bad'}>{words.join(', ')}</Badge>
}

const columns: Column<WireOffsite['points'][number]>[] = [
  { title: 'Point', cell: point => <Time at={point.created_at} /> },
  { title: 'State', cell: point => <PointState of={point} /> },
  { title: 'Size', kind: 'number', cell: point => bytes(point.bytes) },
  { title: 'Uploaded', kind: 'number', cell: point => bytes(point.added_bytes) },
]

function Trouble({ of: { is_suspended, failure, gaps } }: { of: WireOffsite }) {
  if (failure === null && !is_suspended && gaps.length === 0) return null
  const title = is_suspended
    ? 'Backups are suspended since the restore or recovery.'
    : failure === null
      ? `The last backup lacks ${gaps[0]}.`
      : 'Backups are failing.'
  return (
    <div class="padded">
      <Notice tone={failure === null ? 'warn' : 'bad'} title={title}>
        {failure && `${sentence(failure)}. `}
        <code>fnd offsite</code> says more.
      </Notice>
    </div>
  )
}

export function Offsite() {
  const query = useQuery(api('GET /fnd/v1/offsite'), { everyMs: 10_000 })
  const { data } = query
  const empty = data?.is_enabled ? (
    <Empty title="No point yet">
      <code>fnd offsite</code> shows the progress.
    </Empty>
  ) : (
    <Empty title="Not enabled">
      <code>fnd offsite enable</code> keeps encrypted backups in an S3 bucket.
    </Empty>
  )
  return (
    <Card
      title="Off-site backups"
      note={data?.is_enabled === true && `${bytes(data.stored_bytes)} in ${data.url}`}
    >
      {data?.is_enabled && <Trouble of={data} />}
      <Loaded query={query}>
        {({ points }) => (
          <Table rows={points} keyOf={one => one.name} columns={columns} empty={empty} />
        )}
      </Loaded>
    </Card>
  )
}
