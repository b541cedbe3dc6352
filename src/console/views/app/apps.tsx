import type { WireTop } from '../../../wire/history.ts'
import type { WireApp } from '../../../wire/objects.ts'
import type { WireQuotaUse } from '../../../wire/operations/status.ts'
import type { WireService } from '../../../wire/services.ts'
import { commands } from '../../lib/commands.ts'
import { count, none, percent } from '../../lib/format.ts'
import { quotaOf } from '../../lib/limits.ts'
import { stateOf } from '../../lib/problems.ts'
import { api } from '../../state/api.ts'
import { useCluster } from '../../state/cluster.ts'
import { route } from '../../state/location.ts'
import { useQuery } from '../../state/query.ts'
import { identity } from '../../state/session.ts'
import { AppLink, State, Time } from '../../ui/basics.tsx'
import { Filter } from '../../ui/fields.tsx'
import { Empty, Loaded, View } from '../../ui/layout.tsx'
import { type Column, CursorPager, Table } from '../../ui/table.tsx'
import { FirstFunction } from '../overview.tsx'
import { FailedChange } from '../rollouts.tsx'
import { QuotaMeter } from './quota.tsx'

function columnsOf(
  top: WireTop | undefined,
  uses: readonly WireQuotaUse[] | undefined,
  services: readonly WireService[],
): Column<WireApp>[] {
  const byApp = Map.groupBy(top?.items ?? [], fn => fn.app_id)
  const sum = (app: WireApp, key: 'calls' | 'errors' | 'queue_depth') =>
    (byApp.get(app.id) ?? []).reduce((total, fn) => total + fn[key], 0)
  const absent = () => <span class="muted">{none}</span>
  const figure = (value: number) => (value > 0 ? count(value) : absent())
  const errors = (app: WireApp) =>
    sum(app, 'calls') > 0 ? percent(sum(app, 'errors'), sum(app, 'calls')) : absent()
  const state = (app: WireApp) => {
    const isKnown = top && (byApp.has(app.id) || top.count === top.items.length)
    const own = services.filter(one => one.app_id === app.id)
    if (!isKnown && own.length === 0) return absent()
    return (
      <span class="row">
        <State of={stateOf(byApp.get(app.id) ?? [], own)} />
        <FailedChange name={app.name} />
      </span>
    )
  }
  const quota = (app: WireApp) => {
    const quotaMb = quotaOf(app)
    if (quotaMb === undefined) return absent()
    if (uses === undefined) return `${count(quotaMb)} MiB`
    const byNode = uses.filter(one => one.app_id === app.id).map(one => one.used_mb)
    return <QuotaMeter usedMb={Math.max(0, ...byNode)} quotaMb={quotaMb} />
  }
  return [
    { title: 'App', cell: app => <AppLink name={app.name} /> },
    { title: 'State', cell: state },
    { title: 'Memory quota', kind: 'minor', cell: quota },
    { title: 'Calls', kind: 'number', cell: app => figure(sum(app, 'calls')) },
    { title: 'Errors', kind: 'number', cell: errors },
    { title: 'Queued', kind: 'number', cell: app => figure(sum(app, 'queue_depth')) },
    { title: 'Created', kind: 'number minor', cell: app => <Time at={app.created_at} /> },
  ]
}

export function Apps() {
  const { name, cursor } = route.value.params
  const own = identity.value?.app
  const page = useQuery(
    api('GET /v2/apps', { query: { name: own ?? name, cursor, per_page: 50 } }),
    { keepsData: true },
  )
  const uses = useQuery(api('GET /fnd/v1/quota-use'))
  const { top, services } = useCluster()
  const isEmpty = page.data?.items.length === 0 && !name && !cursor && !page.isOutdated
  return (
    <View title="Apps" command={commands.apps()}>
      {isEmpty ? (
        <FirstFunction />
      ) : (
        <section class="card" aria-label="Apps">
          <header>
            {!own && <Filter param="name" label="App name" suggests="app" />}
            <span class="muted end">Figures of the last 15 min</span>
          </header>
          <Loaded query={page}>
            {({ items, next_cursor: next }) => (
              <>
                <Table
                  rows={items}
                  keyOf={app => app.id}
                  columns={columnsOf(top.data, uses.data?.items, services)}
                  empty={
                    <Empty icon="search" title={name ? 'No app has this name' : 'No more apps'} />
                  }
                />
                <CursorPager next={next} order="name" />
              </>
            )}
          </Loaded>
        </section>
      )}
    </View>
  )
}
