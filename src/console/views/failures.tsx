/** Failures by their error: those of a function's history, and the failed calls of the queue. */
import type { WireHistory } from '../../wire/history.ts'
import {
  type CallFailure,
  type FailureGroup,
  failureOfCall,
  failuresOfHistory,
  groupFailures,
  type StepFailure,
  versionsText,
} from '../lib/failures.ts'
import { count, counted } from '../lib/format.ts'
import { href } from '../lib/route.ts'
import { api } from '../state/api.ts'
import { hrefWith, route } from '../state/location.ts'
import { useQuery } from '../state/query.ts'
import { Badge, Time } from '../ui/basics.tsx'
import { Card, Empty, Loaded } from '../ui/layout.tsx'
import { ErrorText } from '../ui/message.tsx'
import { type Column, Table } from '../ui/table.tsx'

const groupsMax = 8
const callsMax = 100

function Groups<T extends { key: string }>({
  groups,
  columns,
}: {
  groups: T[]
  columns: Column<T>[]
}) {
  const hidden = groups.length - groupsMax
  return (
    <>
      <Table
        rows={groups.slice(0, groupsMax)}
        keyOf={one => one.key}
        columns={columns}
        empty={<Empty icon="ok" title="No recent failures" />}
      />
      {hidden > 0 && <p class="aside">Not shown: {counted(hidden, 'rarer error')}.</p>}
    </>
  )
}

/** `name` is `app/function`. */
export function FnFailures({ name, history }: { name: string; history: WireHistory }) {
  const groups = groupFailures(failuresOfHistory(history))
  if (groups.length === 0) return null
  const logsAround = ({ time }: StepFailure) => {
    const [since, until] = [-60_000, 1000].map(ms => new Date(Date.parse(time) + ms).toISOString())
    return href(['logs'], { fn: name, since, until })
  }
  const columns: Column<FailureGroup<StepFailure>>[] = [
    { title: 'Error', kind: 'wrap', cell: ({ last }) => <ErrorText {...last} /> },
    { title: 'Calls', kind: 'number', cell: group => `≈ ${count(group.count)}` },
    {
      title: 'First seen',
      cell: ({ first }) => (
        <span class="row">
          <Time at={first.time} />
          {first.versions.length > 0 && <Badge>after {versionsText(first.versions)}</Badge>}
        </span>
      ),
    },
    { title: 'Last seen', cell: ({ last }) => <Time at={last.time} /> },
    {
      title: 'Actions',
      kind: 'actions',
      cell: ({ last }) => (
        <a class="button" href={logsAround(last)}>
          Logs
        </a>
      ),
    },
  ]
  return (
    <Card title="Failures" note="By the last error of each bar in the chart">
      <Groups groups={groups} columns={columns} />
    </Card>
  )
}

function CallsOf({ group: { last, all } }: { group: FailureGroup<CallFailure> }) {
  const varies = all.some(one => one.exception !== last.exception)
  return (
    <details class="steps">
      <summary>{varies ? 'Calls with this or a similar error' : 'Calls with this error'}</summary>
      <ol>
        {all.map(({ callId, exception }) => (
          <li key={callId}>
            <a href={href(['queue', callId], route.value.params)}>
              <code>{callId}</code>
            </a>
            {varies && <ErrorText exception={exception} />}
          </li>
        ))}
      </ol>
    </details>
  )
}

const callColumns: Column<FailureGroup<CallFailure>>[] = [
  {
    title: 'Error',
    kind: 'wrap',
    cell: group => (
      <>
        {group.last.exception ? <ErrorText exception={group.last.exception} /> : group.last.error}
        <CallsOf group={group} />
      </>
    ),
  },
  {
    title: 'Target',
    cell: ({ last: { fn } }) => (
      <a class="name" href={hrefWith({ fn, state: 'failed', cursor: '', offset: '' })}>
        {fn}
      </a>
    ),
  },
  { title: 'Calls', kind: 'number', cell: group => count(group.count) },
  { title: 'First seen', kind: 'number', cell: ({ first }) => <Time at={first.time} /> },
  { title: 'Last seen', kind: 'number', cell: ({ last }) => <Time at={last.time} /> },
]

/** `fnIds` is `''` for all functions, and `total` is the number of their failed calls. */
export function QueueFailures({ fnIds, total }: { fnIds: string; total: number }) {
  const page = useQuery(
    api('GET /fnd/v1/calls', { query: { fn_id: fnIds, state: 'failed', per_page: callsMax } }),
  )
  const read = page.data?.next_cursor ? page.data.items.length : total
  const all = counted(total, 'failed call')
  return (
    <Card
      title="Failures"
      note={`${read < total ? `The newest ${read} of ${all}` : all}, by error`}
    >
      <Loaded query={page}>
        {({ items }) => (
          <Groups groups={groupFailures(items.map(failureOfCall))} columns={callColumns} />
        )}
      </Loaded>
    </Card>
  )
}
