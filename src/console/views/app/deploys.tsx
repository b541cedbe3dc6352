import {
  describeReleaseChanges,
  describeReleaseFiles,
  describeReleaseState,
} from '../../../model/releases/text.ts'
import type { WireApp } from '../../../wire/objects.ts'
import type { WireDeployRecord } from '../../../wire/versions.ts'
import { none } from '../../lib/format.ts'
import { api } from '../../state/api.ts'
import { useQuery } from '../../state/query.ts'
import { can } from '../../state/session.ts'
import { Badge, Button, Time } from '../../ui/basics.tsx'
import { openDialog } from '../../ui/dialog.tsx'
import { Card, Empty, Loaded } from '../../ui/layout.tsx'
import { type Column, Table } from '../../ui/table.tsx'
import { RollBack } from './roll-back.tsx'

const columns: Column<WireDeployRecord>[] = [
  {
    title: 'Release',
    cell: one => {
      const state = describeReleaseState(one)
      return (
        <span class="row">
          <strong>{one.number}</strong> {state && <Badge>{state}</Badge>}
        </span>
      )
    },
  },
  { title: 'Changed', kind: 'wrap', cell: describeReleaseChanges },
  { title: 'Author', cell: one => one.author },
  {
    title: 'Commit',
    cell: one => <code>{one.commit?.replace(/^(.{7})[\da-f]*/, '$1') ?? none}</code>,
  },
  { title: 'Files', kind: 'minor', cell: one => describeReleaseFiles(one) || none },
  {
    title: 'Snapshots',
    kind: 'minor',
    cell: one =>
      one.snapshots.map(({ volume, number }) => `${volume} ${number}`).join(', ') || none,
  },
  { title: 'Saved', cell: one => <Time at={one.created_at} /> },
]

function isRelease({ kind, incomplete }: WireDeployRecord): boolean {
  return !incomplete && kind !== 'unfinished' && kind !== 'record'
}

/** The newest release is a target only if an unfinished deploy has come after it. */
function actionsOf(app: WireApp, newest: WireDeployRecord | undefined): Column<WireDeployRecord> {
  return {
    title: 'Actions',
    kind: 'actions',
    cell: one =>
      one !== newest &&
      isRelease(one) && (
        <Button
          label={`Roll back to release ${one.number}`}
          onClick={() => openDialog(<RollBack app={app} to={one.number} />)}
        >
          Roll back
        </Button>
      ),
  }
}

export function Deploys({ app }: { app: WireApp }) {
  const query = useQuery(api('GET /fnd/v1/apps/:app_id/deploys', { app_id: app.id }))
  return (
    <Card title="Releases">
      <Loaded query={query}>
        {({ items }) => (
          <Table
            rows={items}
            keyOf={one => one.number}
            columns={[...columns, can('deploy') && actionsOf(app, items[0])]}
            empty={<Empty title="No releases" />}
          />
        )}
      </Loaded>
    </Card>
  )
}
