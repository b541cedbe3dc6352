/** The primary and the missing members of each replica group of an app. */
import type { JSX } from 'preact'
import {
  type GroupState,
  groupStatesOf,
  primariesText,
} from '../../../model/services/group-states.ts'
import type { WireService } from '../../../wire/services.ts'
import { Badge } from '../../ui/basics.tsx'
import { Card } from '../../ui/layout.tsx'
import { type Column, Table } from '../../ui/table.tsx'

const columns: Column<GroupState>[] = [
  { title: 'Group', cell: ({ path }) => path },
  { title: 'Primary', cell: primaryCell },
  { title: 'Members', kind: 'wrap', cell: ({ members }) => members.join(', ') },
  {
    title: 'Missing',
    cell: ({ missing }) =>
      missing.length === 0 ? 'none' : <Badge tone="warn">{missing.join(', ')}</Badge>,
  },
]

function primaryCell({ primaries }: GroupState): JSX.Element {
  if (primaries === undefined) return <span class="muted">not checked</span>
  if (primaries.length === 1) return <Badge tone="good">{primaries[0]}</Badge>
  return <Badge tone="bad">{primariesText(primaries)}</Badge>
}

export function ReplicaGroups({
  services,
}: {
  services: readonly WireService[]
}): JSX.Element | null {
  const groups = groupStatesOf(services)
  if (groups.length === 0) return null
  return (
    <Card title="Replica groups">
      <Table rows={groups} keyOf={({ path }) => path} columns={columns} empty={null} />
    </Card>
  )
}
