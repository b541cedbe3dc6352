import { shortImage } from '../../base/format.ts'
import type { WireFnMatch } from '../../wire/functions.ts'
import type { WireRankedFn, WireTop } from '../../wire/history.ts'
import type { WireApp } from '../../wire/objects.ts'
import type { WireService } from '../../wire/services.ts'
import { commands } from '../lib/commands.ts'
import { count, countedFns, duration, none, percent } from '../lib/format.ts'
import { memoryLimitOf } from '../lib/limits.ts'
import { stateOf } from '../lib/problems.ts'
import { api } from '../state/api.ts'
import { useCluster } from '../state/cluster.ts'
import { route } from '../state/location.ts'
import { useMemoryUse } from '../state/memory.ts'
import { useQuery } from '../state/query.ts'
import { Badge, FnLink, State, Time } from '../ui/basics.tsx'
import { Filter } from '../ui/fields.tsx'
import { Empty, Loaded, View } from '../ui/layout.tsx'
import { Memory } from '../ui/memory.tsx'
import { type Column, currentOffset, Pager, Table } from '../ui/table.tsx'
import { FirstFunction } from './overview.tsx'
import { FailedChange } from './rollouts.tsx'

const size = 50

function Version({ fn }: { fn: WireFnMatch }) {
  if (fn.version === undefined) return <>{none}</>
  return (
    <span class="row">
      <strong>v{fn.version}</strong>
      <span class="muted">
        <Time at={fn.deployed_at} />
      </span>
      <FailedChange name={fn.function} />
      {fn.is_split && <Badge tone="info">Split</Badge>}
    </span>
  )
}

function columnsOf(
  top: WireTop | undefined,
  services: readonly WireService[],
  memoryUse: ReadonlyMap<string, number>,
): Column<WireFnMatch>[] {
  const ranked = new Map(top?.items.map(fn => [fn.fn_id, fn]))
  const figure = (show: (fn: WireRankedFn) => string) => (fn: WireFnMatch) => {
    const found = ranked.get(fn.fn_id)
    return found?.calls ? show(found) : <span class="muted">{none}</span>
  }
  const state = (fn: WireFnMatch) => {
    const found = ranked.get(fn.fn_id)
    const own = services.filter(one => one.fn_id === fn.fn_id)
    // The ranking is cut after the worst functions, so one that it lacks may be active.
    if (!found && own.length === 0 && top?.count !== top?.items.length) return none
    return top && <State of={stateOf(found ? [found] : [], own)} />
  }
  return [
    { title: 'Name', cell: fn => <FnLink name={fn.function} /> },
    { title: 'State', cell: state },
    { title: 'Version', cell: fn => <Version fn={fn} /> },
    { title: 'Calls', kind: 'number', cell: figure(fn => count(fn.calls)) },
    { title: 'Errors', kind: 'number', cell: figure(fn => percent(fn.errors, fn.calls)) },
    { title: 'p95', kind: 'number minor', cell: figure(fn => duration(fn.p95_ms)) },
    {
      title: 'Memory',
      kind: 'minor',
      cell: fn => <Memory usedBytes={memoryUse.get(fn.fn_id)} limitMb={memoryLimitOf(fn)} />,
    },
    {
      title: 'Code',
      kind: 'number minor',
      cell: fn => (
        <code class="clip" title={fn.image}>
          {shortImage(fn.image)}
        </code>
      ),
    },
  ]
}

export function Functions() {
  return (
    <View title="Services and functions" command={commands.functions(route.value.params.search)}>
      <FunctionList />
    </View>
  )
}

/** All functions, or those of one app. */
export function FunctionList({ app }: { app?: WireApp }) {
  const { search } = route.value.params
  const target = api('GET /fnd/v1/fns/search', {
    query: { search, app_id: app?.id, offset: currentOffset(), limit: size },
  })
  const page = useQuery(target, { keepsData: true })
  const { top, services } = useCluster()
  const memoryUse = useMemoryUse(page.data?.items.map(fn => fn.fn_id) ?? [])
  if (page.data?.count === 0 && !search && !page.isOutdated)
    return <FirstFunction app={app?.name} />
  return (
    <section class="card" aria-label="Services and functions">
      <header>
        <Filter param="search" label="Search by name" isSearch />
        <span class="muted end">
          {page.data && `${countedFns(page.data.count)} · figures of the last 15 min`}
        </span>
      </header>
      <Loaded query={page}>
        {({ items, count }) => (
          <>
            <Table
              rows={items}
              keyOf={fn => fn.fn_id}
              columns={columnsOf(top.data, services, memoryUse)}
              empty={<Empty icon="search" title="No name matches" />}
            />
            <Pager total={count} size={size} />
          </>
        )}
      </Loaded>
    </section>
  )
}
