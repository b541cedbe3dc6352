import type { WireVolume } from '../../wire/volumes.ts'
import { bytes, duration } from '../lib/format.ts'
import { api } from '../state/api.ts'
import { useCluster } from '../state/cluster.ts'
import { useQuery } from '../state/query.ts'
import { Badge, FnLink, Meter, Time, type Tone } from '../ui/basics.tsx'
import { Card, Empty, Loaded } from '../ui/layout.tsx'
import { Table } from '../ui/table.tsx'

const tones: Readonly<Record<WireVolume['state'], Tone>> = {
  ready: 'good',
  moving: 'info',
  full: 'bad',
  unavailable: 'bad',
  unused: 'neutral',
}

function Size({ of: { bytes: used, bytes_max: max } }: { of: WireVolume }) {
  if (max === null) return <>{bytes(used)}</>
  return <Meter share={used / max}>{`${bytes(used)} of ${bytes(max)}`}</Meter>
}

/** All volumes, or that of one function. */
export function Volumes({ name }: { name?: string }) {
  const { nodeName } = useCluster()
  const all = useQuery(api('GET /fnd/v1/volumes')).data?.items ?? []
  const rows = all.filter(one => one.function === (name ?? one.function))
  if (rows.length === 0) return null
  return (
    <Card title={name ? 'Volume' : 'Volumes'}>
      <Table
        rows={rows}
        keyOf={one => one.function}
        columns={[
          {
            title: 'Function',
            cell: one => (one.state === 'unused' ? one.function : <FnLink name={one.function} />),
          },
          {
            title: 'Paths',
            kind: 'wrap',
            cell: ({ paths }) =>
              paths
                .map(({ path, mounted }) => (mounted ? path : `${path} (not mounted)`))
                .join(', '),
          },
          { title: 'State', cell: ({ state }) => <Badge tone={tones[state]}>{state}</Badge> },
          { title: 'Node', cell: one => nodeName(one.node) },
          { title: 'Size', cell: one => <Size of={one} /> },
          { title: 'Last snapshot', cell: one => <Time at={one.last_snapshot?.created_at} /> },
        ]}
        empty={<Empty title="No volumes" />}
      />
    </Card>
  )
}

export function Snapshots({ name }: { name: string }) {
  const [app = '', fn = ''] = name.split('/')
  const snapshots = useQuery(api('GET /fnd/v1/volumes/:app/:fn/snapshots', { app, fn }))
  return (
    <Card title="Snapshots" note={`To go back: fnd volumes restore ${name} <snapshot>`}>
      <Loaded query={snapshots}>
        {({ items }) => (
          <Table
            rows={[...items].reverse()}
            keyOf={one => String(one.number)}
            columns={[
              { title: 'Snapshot', cell: one => one.number },
              { title: 'Taken', cell: one => <Time at={one.created_at} /> },
              { title: 'Reason', cell: one => one.reason },
              { title: 'Size', kind: 'number', cell: one => bytes(one.bytes) },
              { title: 'Copied', kind: 'number', cell: one => bytes(one.copied_bytes) },
              { title: 'Pause', kind: 'number', cell: one => duration(one.pause_ms) },
            ]}
            empty={<Empty title="No snapshots yet" />}
          />
        )}
      </Loaded>
    </Card>
  )
}
