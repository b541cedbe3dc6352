import { commands } from '../lib/commands.ts'
import { capitalised, counted, localTime, shortTime } from '../lib/format.ts'
import { href } from '../lib/route.ts'
import type { Page, Schedule } from '../lib/wire.ts'
import { request, url } from '../state/api.ts'
import { route } from '../state/location.ts'
import { useQuery } from '../state/query.ts'
import { can } from '../state/session.ts'
import { Button, Command, FnLink, State, Time, toneOf } from '../ui/basics.tsx'
import { ask } from '../ui/dialog.tsx'
import { Filter } from '../ui/fields.tsx'
import { Empty, Loaded, View } from '../ui/layout.tsx'
import { type Column, currentOffset, Pager, Table } from '../ui/table.tsx'

const size = 25

const actions = {
  run: ['Run now', 'One call is queued now. The next starts do not change.', 'Queued a call of'],
  pause: ['Pause', 'It starts no calls until it is resumed, and makes none up.', 'Paused'],
  resume: ['Resume', 'It starts calls again from its next time on.', 'Resumed'],
} as const

function ScheduleButton({ action, of }: { action: keyof typeof actions; of: Schedule }) {
  const [verb, text, done] = actions[action]
  const name = `schedule ${of.name} of ${of.function}`
  const onClick = () =>
    ask({
      title: `${capitalised(action)} ${name}?`,
      verb,
      text,
      command: commands.schedule(action, of.function, of.name),
      async run() {
        const path = `fns/${of.fn_id}/schedules/${encodeURIComponent(of.name)}/${action}`
        await request('POST', url(path))
        return `${done} ${name}`
      },
    })
  return (
    <Button label={`${verb}: ${name}`} onClick={onClick}>
      {verb}
    </Button>
  )
}

function NextStarts({ of: { next_starts: starts, paused, queue_paused, zone } }: { of: Schedule }) {
  if (paused) return <State of="paused" />
  const times = starts.map(at => shortTime(at, zone))
  return (
    <div class="lines">
      <Time at={starts[0]} absent="Never" />
      <small>{queue_paused ? 'Its queue is paused' : times.join(' · ')}</small>
    </div>
  )
}

function Results({ of: { last_calls: calls } }: { of: Schedule }) {
  const [last] = calls
  if (last === undefined) return <span class="muted">None stored</span>
  return (
    <div class="lines">
      <span class="results">
        {calls.toReversed().map(({ call_id: id, state, created_at: at }) => {
          const text = `${capitalised(state)}, ${localTime(at).slice(0, 19)}`
          return (
            <a key={id} class={toneOf(state)} href={href(['queue', id])} title={text}>
              <span class="unseen">{text}</span>
            </a>
          )
        })}
      </span>
      <small>
        {capitalised(last.state)} · <Time at={last.created_at} />
      </small>
    </div>
  )
}

const columns = (): (Column<Schedule> | false)[] => [
  {
    title: 'Schedule',
    cell: one => (
      <div class="lines">
        <FnLink name={one.function} />
        <small>{one.name}</small>
      </div>
    ),
  },
  {
    title: 'When',
    kind: 'wrap',
    cell: one => (
      <div class="lines">
        {capitalised(one.meaning)}
        <small>
          <code>{one.cron}</code> · {one.zone}
        </small>
      </div>
    ),
  },
  { title: 'Next starts', cell: one => <NextStarts of={one} /> },
  { title: 'Last results', cell: one => <Results of={one} /> },
  can('deploy') && {
    title: 'Actions',
    kind: 'actions',
    cell: one => (
      <>
        <ScheduleButton action="run" of={one} />
        <ScheduleButton action={one.paused ? 'resume' : 'pause'} of={one} />
      </>
    ),
  },
]

export function Schedules() {
  const { search } = route.value.params
  const target = url('schedules', { details: 'true', search, offset: currentOffset(), limit: size })
  const page = useQuery<Page<Schedule>>(target, { keepsData: true })
  const empty = (
    <Empty icon="schedules" title={search ? 'No schedule matches' : 'No schedules yet'}>
      {!search && <Command text="fnd schedules add shop/report '0 7 * * MON-FRI'" />}
    </Empty>
  )
  return (
    <View title="Schedules" command={commands.schedules()}>
      <section class="card" aria-label="Schedules">
        <header>
          <Filter param="search" label="Search schedules" isSearch />
          <span class="muted end">{page.data && counted(page.data.count, 'schedule')}</span>
        </header>
        <Loaded query={page}>
          {({ items, count }) => (
            <>
              <Table
                rows={items}
                keyOf={one => `${one.fn_id} ${one.name}`}
                columns={columns()}
                empty={empty}
              />
              <Pager total={count} size={size} />
            </>
          )}
        </Loaded>
      </section>
    </View>
  )
}
