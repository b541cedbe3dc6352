import { pathsText, usersOf } from '../../volumes/messages/sharing-texts.ts'
import { withoutMostFrequent } from '../../volumes/messages/snapshot-list.ts'
import type { WireVolume } from '../../wire/volumes.ts'
import { commands } from '../lib/commands.ts'
import { bytes, duration } from '../lib/format.ts'
import { appOf } from '../lib/route.ts'
import { api } from '../state/api.ts'
import { useCluster } from '../state/cluster.ts'
import { useQuery } from '../state/query.ts'
import { can } from '../state/session.ts'
import { Badge, Button, FnLink, Meter, Time, type Tone } from '../ui/basics.tsx'
import { ask } from '../ui/dialog.tsx'
import { Card, Empty, Loaded } from '../ui/layout.tsx'
import { Table } from '../ui/table.tsx'

const tones: Readonly<Record<WireVolume['state'], Tone>> = {
  ready: 'good',
  moving: 'info',
  full: 'bad',
  unavailable: 'bad',
  unused: 'neutral',
  parked: 'neutral',
}

function Size({ of: { bytes: used, bytes_max: max } }: { of: WireVolume }) {
  if (max === null) return <>{bytes(used)}</>
  return <Meter share={used / max}>{`${bytes(used)} of ${bytes(max)}`}</Meter>
}

/** The volume of one function, those of an app, or all. The last is hidden if there are none. */
export function Volumes({ app, fn }: { app?: string; fn?: string }) {
  const { nodeName } = useCluster()
  const query = useQuery(api('GET /fnd/v1/volumes'))
  const isWanted = (one: WireVolume) =>
    app ? appOf(one.function) === app : fn === undefined || usersOf(one).includes(fn)
  if (!app && !fn && !query.data?.items.length) return null
  return (
    <Card title={fn ? 'Volume' : 'Volumes'}>
      <Loaded query={query}>
        {({ items }) => (
          <Table
            rows={items.filter(isWanted)}
            keyOf={one => one.function}
            columns={[
              {
                title: 'Name',
                cell: one =>
                  usersOf(one).includes(one.function) ? (
                    <FnLink name={one.function} />
                  ) : (
                    one.function
                  ),
              },
              {
                title: 'Paths',
                kind: 'wrap',
                cell: pathsText,
              },
              { title: 'State', cell: ({ state }) => <Badge tone={tones[state]}>{state}</Badge> },
              { title: 'Node', cell: one => nodeName(one.node) },
              { title: 'Size', cell: one => <Size of={one} /> },
              { title: 'Last snapshot', cell: one => <Time at={one.last_snapshot?.created_at} /> },
              {
                title: 'At risk',
                kind: 'number',
                cell: ({ seconds_at_risk: seconds }) =>
                  typeof seconds === 'number' ? `${Math.ceil(seconds)} s` : '-',
              },
            ]}
            empty={
              <Empty title="No volumes">
                <code>fnd deploy --volume data</code> keeps a directory through deploys.
              </Empty>
            }
          />
        )}
      </Loaded>
    </Card>
  )
}

export function Snapshots({ name }: { name: string }) {
  const [app = '', fn = ''] = name.split('/')
  const snapshots = useQuery(api('GET /fnd/v1/volumes/:app/:fn/snapshots', { app, fn }))
  const take = () =>
    ask({
      title: `Take a snapshot of ${name}?`,
      verb: 'Take snapshot',
      text: 'The app pauses for a moment while its files are copied.',
      command: commands.snapshot(name),
      async run(attempt) {
        const taken = await attempt.change('POST /fnd/v1/volumes/:app/:fn/snapshots', { app, fn })
        return `Took snapshot ${taken.number} of ${name}`
      },
    })
  return (
    <Card
      title="Snapshots"
      actions={can('deploy') && <Button onClick={take}>Take snapshot</Button>}
      note={`To go back: fnd volumes restore ${name} <snapshot>, or --at <time>`}
    >
      <Loaded query={snapshots}>
        {({ items }) => (
          <Table
            rows={withoutMostFrequent(items).reverse()}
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
