import type { ItemOf } from '../../../wire/client.ts'
import type { WireCertificate } from '../../../wire/operations/cluster.ts'
import type { WireUsage } from '../../../wire/operations/status.ts'
import { commands } from '../../lib/commands.ts'
import { bytes, count, counted, none } from '../../lib/format.ts'
import { api } from '../../state/api.ts'
import { useCluster } from '../../state/cluster.ts'
import { route } from '../../state/location.ts'
import { type Query, useQuery } from '../../state/query.ts'
import { can, identity } from '../../state/session.ts'
import { AppLink, Button, FnLink, Meter, State, Time } from '../../ui/basics.tsx'
import { openDialog } from '../../ui/dialog.tsx'
import { Filter } from '../../ui/fields.tsx'
import { Card, Empty, Loaded, View } from '../../ui/layout.tsx'
import { type Column, currentOffset, Pager, Table } from '../../ui/table.tsx'
import { noQuorum } from '../app/redis.tsx'
import { Volumes } from '../volumes.tsx'
import { Warnings } from '../warnings.tsx'
import { AddNode, Nodes } from './nodes.tsx'
import { Offsite } from './offsite.tsx'

const size = 20

export function Cluster() {
  const { search } = route.value.params
  const target = api('GET /fnd/v1/usage', {
    query: { search, offset: currentOffset(), limit: size },
  })
  const usage = useQuery(target, { keepsData: true })
  const add = can('admin') && (
    <Button icon="plus" onClick={() => openDialog(<AddNode />)}>
      Add node
    </Button>
  )
  return (
    <View
      title="Cluster"
      command={commands.nodes()}
      actions={add}
      needs={{ admin: 'Adding or draining a node' }}
    >
      <NodeWarnings />
      <Nodes loads={usage.data?.nodes ?? []} />
      <Volumes />
      <div class="columns">
        <WarmMap usage={usage} />
        <div class="stack">
          <LastBackup />
          <Redis />
          {!identity.value?.app && <Certificates />}
          {!identity.value?.app && <Offsite />}
        </div>
      </div>
    </View>
  )
}

function NodeWarnings() {
  const own = useCluster().warnings.filter(({ nodes }) => nodes?.length)
  if (own.length === 0) return null
  return (
    <Card title="Warnings">
      <Warnings of={own} />
    </Card>
  )
}

function WarmMap({ usage }: { usage: Query<WireUsage> }) {
  const { nodes, nodeName } = useCluster()
  const columnOf = ({ id }: { id: number }): Column<ItemOf<'GET /fnd/v1/usage'>> => ({
    title: nodeName(id),
    kind: 'center',
    cell({ on }) {
      const here = on.find(({ node }) => node === id)
      const isKnown = usage.data?.nodes.some(node => node.id === id)
      const title = here && `${counted(here.instances, 'instance')}, ${here.busy} busy`
      return (
        <span class={`tile ${here ? (here.busy ? 'busy' : 'warm') : ''}`} title={title}>
          {here?.instances ?? (isKnown ? <span class="unseen">0</span> : '?')}
        </span>
      )
    },
  })
  return (
    <Card
      title="Running instances"
      note="By node"
      actions={<Filter param="search" label="Search" isSearch />}
    >
      <Loaded query={usage}>
        {({ items, count }) => (
          <>
            <Table
              rows={items}
              keyOf={fn => fn.fn_id}
              columns={[
                { title: 'Name', cell: fn => <FnLink name={fn.function} /> },
                ...(nodes.data?.items ?? []).map(columnOf),
              ]}
              empty={<Empty title="No instances are running">A call starts an instance.</Empty>}
            />
            <Pager total={count} size={size} />
          </>
        )}
      </Loaded>
    </Card>
  )
}

function LastBackup() {
  const { data } = useCluster().status
  const time = data && <Time at={data.last_backup_at} absent="None is recorded" />
  return <Card title="Last complete backup" actions={time} />
}

const redisColumns: Column<ItemOf<'GET /fnd/v1/redis'>>[] = [
  { title: 'App', cell: ({ app }) => <AppLink name={app} /> },
  {
    title: 'Size',
    cell: one => (
      <Meter share={one.bytes / one.bytes_max}>
        {bytes(one.bytes)} of {bytes(one.bytes_max)}
      </Meter>
    ),
  },
  { title: 'Keys', kind: 'number', cell: ({ keys }) => (keys === null ? none : count(keys)) },
  { title: 'Connections', kind: 'number', cell: one => count(one.connections) },
]

function Redis() {
  // Without a quorum, the request would wait for a leader to count the keys.
  const { hasQuorum } = useCluster()
  const target = hasQuorum ? api('GET /fnd/v1/redis', { query: { limit: size } }) : undefined
  const query = useQuery(target, { everyMs: 10_000 })
  const total = query.data?.count ?? 0
  const empty = (
    <Empty title="No app has Redis">
      <code>fnd redis enable</code> gives an app its own.
    </Empty>
  )
  return (
    <Card title="Redis" note={total > size && `The largest ${size} of ${count(total)} apps`}>
      <Loaded query={hasQuorum ? query : { error: noQuorum }}>
        {({ items }) => (
          <Table rows={items} keyOf={one => one.app} columns={redisColumns} empty={empty} />
        )}
      </Loaded>
    </Card>
  )
}

function stateOf({ error, expires_at: at }: WireCertificate): string {
  if (at && Date.parse(at) < Date.now()) return 'expired'
  return error ? 'failing' : at ? 'active' : 'pending'
}

const certificateColumns: Column<WireCertificate>[] = [
  {
    title: 'Names',
    kind: 'wrap',
    cell: ({ names, source, error, next_order_at }) => (
      <div class="lines">
        {names.join(', ')}
        <small>{error ?? (source === 'acme' ? 'Renewed by ACME' : 'From a file')}</small>
        {error && source === 'acme' && (
          <small>
            fnd tries again <Time at={next_order_at} absent="later" />, or at once after{' '}
            <code>{commands.renewCertificate(names[0] ?? '')}</code>
          </small>
        )}
      </div>
    ),
  },
  { title: 'State', cell: one => <State of={stateOf(one)} /> },
  { title: 'Expires', kind: 'number', cell: one => <Time at={one.expires_at} /> },
]

function Certificates() {
  const query = useQuery(api('GET /fnd/v1/certificates'), { everyMs: 30_000 })
  const empty = <Empty title="No certificates">This node does not terminate TLS.</Empty>
  return (
    <Card title="Certificates">
      <Loaded query={query}>
        {({ items }) => (
          <Table
            rows={items}
            keyOf={one => items.indexOf(one)}
            columns={certificateColumns}
            empty={empty}
          />
        )}
      </Loaded>
    </Card>
  )
}
