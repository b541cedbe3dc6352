/** The beginning of an app's page: where it is reached, and what runs. */
import { isTrouble } from '../../../model/services/state.ts'
import type { WireApp } from '../../../wire/objects.ts'
import type { WireService } from '../../../wire/services.ts'
import { appUrlsOf } from '../../lib/addresses.ts'
import { sentence } from '../../lib/format.ts'
import { href } from '../../lib/route.ts'
import { api } from '../../state/api.ts'
import { useCluster } from '../../state/cluster.ts'
import { useQuery } from '../../state/query.ts'
import { Address } from '../../ui/address.tsx'
import { FnLink, State } from '../../ui/basics.tsx'
import { Card, Loaded } from '../../ui/layout.tsx'
import { type Column, Table } from '../../ui/table.tsx'
import { ServiceActions } from '../service-actions.tsx'
import { ReplicaGroups } from './replica-groups.tsx'

const urlsShownMax = 3

export function AppSummary({ app }: { app: WireApp }) {
  const services = useCluster().services.filter(one => one.app_id === app.id && one.is_service)
  return (
    <>
      <AppAddresses app={app} services={services} />
      {services.length > 0 && <Services services={services} />}
      <ReplicaGroups services={services} />
    </>
  )
}

function AppAddresses({ app, services }: { app: WireApp; services: readonly WireService[] }) {
  const triggers = useQuery(api('GET /v2/triggers', { query: { app_id: app.id, per_page: 100 } }))
  const serviceIds = services.map(one => one.fn_id)
  const urls = appUrlsOf(triggers.data?.items ?? [], serviceIds)
  if (triggers.data !== undefined && urls.length === 0) return null
  const note = urls.length > urlsShownMax && 'The page of each service or function has more'
  return (
    <Card title="Addresses" note={note}>
      <Loaded query={triggers}>
        {() => (
          <ul class="list">
            {urls.slice(0, urlsShownMax).map(url => (
              <li key={url}>
                <Address url={url} />
              </li>
            ))}
          </ul>
        )}
      </Loaded>
    </Card>
  )
}

/** A row for each process type. The rows of a service are together, and `web` is their first. */
function Services({ services }: { services: readonly WireService[] }) {
  const keyOf = (one: WireService) => `${one.function} ${one.type === 'web' ? '' : one.type}`
  const rows = services.toSorted((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1))
  const isFirst = (one: WireService) => rows.find(({ fn_id }) => fn_id === one.fn_id) === one
  const columns: Column<WireService>[] = [
    { title: 'Service', cell: one => isFirst(one) && <FnLink name={one.function} /> },
    {
      title: 'Process',
      cell: one => (
        <a href={href(['logs'], { fn: one.function, process: one.type })} title="Show its log">
          {one.type}
        </a>
      ),
    },
    { title: 'State', cell: one => <State of={one.state} /> },
    {
      title: 'Running',
      cell: ({ running, wanted }) => (running < wanted ? `${running} of ${wanted}` : running),
    },
    { title: 'Why', kind: 'wrap', cell: one => isTrouble(one) && sentence(one.reason) },
    {
      title: 'Actions',
      kind: 'actions',
      cell: one => isFirst(one) && <ServiceActions fnId={one.fn_id} name={one.function} />,
    },
  ]
  const shown = columns.filter(({ title }) => title !== 'Why' || rows.some(isTrouble))
  return (
    <Card title="Services and workers">
      <Table rows={rows} keyOf={keyOf} columns={shown} empty={null} />
    </Card>
  )
}
