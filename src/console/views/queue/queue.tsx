import type { WireBacklog, WireCall } from '../../../wire/calls.ts'
import type { WireFnMatch } from '../../../wire/functions.ts'
import type { WireHistory } from '../../../wire/history.ts'
import { commands } from '../../lib/commands.ts'
import { compact, count, duration, none, shortened } from '../../lib/format.ts'
import { href } from '../../lib/route.ts'
import { api } from '../../state/api.ts'
import { useCluster, useFnNamed } from '../../state/cluster.ts'
import { hrefWith, route } from '../../state/location.ts'
import { type Query, useQuery } from '../../state/query.ts'
import { can } from '../../state/session.ts'
import { Badge, State, Time } from '../../ui/basics.tsx'
import { Chart } from '../../ui/chart.tsx'
import { Filter } from '../../ui/fields.tsx'
import { Card, Choice, Empty, Loaded, View } from '../../ui/layout.tsx'
import { ErrorText } from '../../ui/message.tsx'
import { type Column, CursorPager, currentOffset, Pager, Table } from '../../ui/table.tsx'
import { RangeChoice, useHistory, useSeries } from '../charts.tsx'
import { QueueFailures } from '../failures.tsx'
import { BulkButton, changesFor, PauseButton } from './actions.tsx'

const backlogsMax = 5
const states = {
  all: 'All',
  failed: 'Failed',
  unfinished: 'Unfinished',
  waiting: 'Waiting',
  delayed: 'Delayed',
  running: 'Running',
  done: 'Done',
  cancelled: 'Cancelled',
}

export function Queue() {
  const { fn, state, key } = route.value.params
  const queues = useQuery(api('GET /fnd/v1/queues'))
  const { top } = useCluster()
  const found = useFnNamed(fn)
  // A deleted function keeps its calls under its name.
  const stored = (queues.data?.items ?? []).filter(one => !fn || (one.function ?? one.fn_id) === fn)
  const rows = withEmptyQueue(stored, found.data)
  const ids = new Set([found.data?.fn_id ?? [], ...rows.map(one => one.fn_id)].flat())
  const fnIds = fn ? [...ids].sort().join() || undefined : ''
  const ages = new Map(top.data?.items.map(one => [one.fn_id, one.queue_oldest_ms]))
  const failed = rows.reduce((sum, one) => sum + one.failed, 0)
  const listsFailed = failed > 0 && !key && ['all', 'failed'].includes(state ?? 'all')
  return (
    <View
      title="Queue"
      command={commands.calls({ fn, state, key })}
      actions={<RangeChoice />}
      needs={{ deploy: 'Pausing a queue or changing its calls' }}
    >
      <div class="columns split reverse">
        {fn && !found.data ? (
          <Card title="Depth">
            {found.error?.status === 404 ? (
              <Empty title="No figures">Only a function that exists has a chart.</Empty>
            ) : (
              <Loaded query={found}>{() => null}</Loaded>
            )}
          </Card>
        ) : (
          <DepthOf key={fn} fnId={found.data?.fn_id} rows={queues.data && rows} ages={ages} />
        )}
        <Card
          title="Queues"
          actions={fn && <a href={hrefWith({ fn: '', cursor: '', offset: '' })}>All queues</a>}
        >
          <Loaded query={queues}>{() => <Backlogs rows={rows} ages={ages} />}</Loaded>
        </Card>
      </div>
      {listsFailed && fnIds !== undefined && <QueueFailures fnIds={fnIds} total={failed} />}
      <Calls fnIds={{ data: fnIds, error: found.error }} rows={rows} />
    </View>
  )
}

/** The server leaves out a queue that is empty and not paused, but any can be paused. */
function withEmptyQueue(rows: WireBacklog[], fn: WireFnMatch | undefined): WireBacklog[] {
  if (fn === undefined || rows.some(one => one.fn_id === fn.fn_id)) return rows
  const { fn_id, function: name } = fn
  return [
    { fn_id, function: name, deleted: false, paused: false, unfinished: 0, failed: 0 },
    ...rows,
  ]
}

type Ages = ReadonlyMap<string, number>

interface DepthProps {
  rows: WireBacklog[] | undefined
  ages: Ages
}

function DepthOf({ fnId, ...rest }: DepthProps & { fnId: string | undefined }) {
  return <Loaded query={useHistory({ fnId })}>{data => <Depth history={data} {...rest} />}</Loaded>
}

function Depth({ history, rows, ages }: DepthProps & { history: WireHistory }) {
  const { of, counts } = useSeries(history, false)
  const oldestMs = Math.max(0, ...(rows ?? []).map(one => ages.get(one.fn_id) ?? 0))
  return (
    <Chart
      {...counts}
      title="Depth"
      headline={rows ? compact(rows.reduce((sum, one) => sum + one.unfinished, 0)) : none}
      note={oldestMs > 0 ? `unfinished, oldest ${duration(oldestMs)}` : 'unfinished now'}
      series={[of('Peak', 'chart', 'queue_depth'), of('Failures', 'chart-bad', 'queue_failures')]}
    />
  )
}

function Backlogs({ rows, ages }: { rows: WireBacklog[]; ages: Ages }) {
  const nameOf = (one: WireBacklog) => one.function ?? one.fn_id
  const sorted = rows.toSorted(
    (a, b) =>
      Math.sign(b.failed) - Math.sign(a.failed) ||
      Number(b.paused) - Number(a.paused) ||
      Math.sign(b.unfinished) - Math.sign(a.unfinished) ||
      nameOf(a).localeCompare(nameOf(b)),
  )
  const link = (one: WireBacklog, state: 'unfinished' | 'failed') =>
    one[state] === 0 ? (
      <span class="muted">0</span>
    ) : (
      <a class={state} href={hrefWith({ fn: nameOf(one), state, cursor: '', offset: '' })}>
        {count(one[state])}
      </a>
    )
  const columns: (Column<WireBacklog> | false)[] = [
    {
      title: 'Target',
      cell: one => (
        <span class="row">
          <a class="name" href={hrefWith({ fn: nameOf(one), cursor: '', offset: '' })}>
            {nameOf(one)}
          </a>
          {one.paused && <Badge tone="warn">Paused</Badge>}
          {one.deleted && <Badge>Deleted</Badge>}
        </span>
      ),
    },
    { title: 'Unfinished', kind: 'number', cell: one => link(one, 'unfinished') },
    { title: 'Oldest', kind: 'number', cell: one => duration(ages.get(one.fn_id) || null) },
    { title: 'Failed', kind: 'number', cell: one => link(one, 'failed') },
    can('deploy') && {
      title: 'Actions',
      kind: 'actions',
      cell: one =>
        !one.deleted && <PauseButton fnId={one.fn_id} name={nameOf(one)} isPaused={one.paused} />,
    },
  ]
  const offset = currentOffset()
  return (
    <>
      <Table
        rows={sorted.slice(offset, offset + backlogsMax)}
        keyOf={one => one.fn_id}
        columns={columns}
        empty={
          <Empty title="No calls are queued">To pause a queue, filter by its function below.</Empty>
        }
      />
      <Pager total={rows.length} size={backlogsMax} />
    </>
  )
}

const columns: Column<WireCall>[] = [
  {
    title: 'Call',
    cell: ({ call_id: id, key }) => (
      <div class="lines">
        <a href={href(['queue', id], route.value.params)}>
          <code>{id}</code>
        </a>
        {key && <small class="call-key">key {key}</small>}
      </div>
    ),
  },
  { title: 'State', cell: call => <State of={call.state} /> },
  { title: 'Target', cell: call => <span class="name">{call.function ?? call.fn_id}</span> },
  { title: 'Attempts', kind: 'number minor', cell: call => call.attempts.length },
  {
    title: 'Last error',
    kind: 'wrap',
    cell({ state, attempts }) {
      const { error, exception } = attempts.at(-1) ?? {}
      return (
        state !== 'done' && (
          <ErrorText error={error && shortened(error, 200)} exception={exception} />
        )
      )
    },
  },
  { title: 'Queued', kind: 'number', cell: call => <Time at={call.created_at} /> },
]

function openCall(event: SubmitEvent): void {
  event.preventDefault()
  const id = String(new FormData(event.target as HTMLFormElement).get('id')).trim()
  if (id !== '') location.hash = href(['queue', id], route.value.params)
}

/** `fnIds` is `''` for all functions. Until it is known, nothing is listed or offered. */
function Calls({ fnIds, rows }: { fnIds: Query<string>; rows: readonly WireBacklog[] }) {
  const { fn, state = 'all', key, cursor } = route.value.params
  const params = fnIds.data === undefined ? undefined : { fn_id: fnIds.data, state, key }
  const target = params && api('GET /fnd/v1/calls', { query: { ...params, cursor, per_page: 25 } })
  const page = useQuery(target, { everyMs: 3000 })
  const isCounted = !key && (state === 'failed' || state === 'unfinished')
  const total = isCounted ? rows.reduce((sum, one) => sum + one[state], 0) : undefined
  const hasMatches = Boolean(page.data?.items.length || page.data?.next_cursor)
  return (
    <section class="card" aria-label="Calls">
      <header>
        <Choice kind="segments" label="State" param="state" value={state} options={states} />
        <span class="grow" />
        {params &&
          hasMatches &&
          can('deploy') &&
          changesFor(state).map(change => (
            <BulkButton key={change} {...{ change, params, total }} filter={{ fn, state, key }} />
          ))}
      </header>
      <header>
        <Filter param="fn" label="Service or function" suggests="function" />
        <Filter param="key" label="Key" />
        <form class="filter end" onSubmit={openCall}>
          <input name="id" aria-label="Open call by id" placeholder="Open call by id" />
        </form>
      </header>
      <Loaded query={params ? page : { error: fnIds.error }}>
        {({ items, next_cursor: next }) => (
          <>
            <Table
              rows={items}
              keyOf={call => call.call_id}
              columns={columns}
              empty={
                <Empty icon="queue" title={next ? 'No recent call matches' : 'No calls match'}>
                  {next ? 'Older ones may.' : 'Asynchronous and scheduled calls appear here.'}
                </Empty>
              }
            />
            <CursorPager next={next} />
          </>
        )}
      </Loaded>
    </section>
  )
}
