import type { WireSchedule } from '../../wire/schedules.ts'
import { commands } from '../lib/commands.ts'
import { capitalised, counted, localTime, shortTime } from '../lib/format.ts'
import { href } from '../lib/route.ts'
import { api } from '../state/api.ts'
import { route } from '../state/location.ts'
import { nowMs } from '../state/page.ts'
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

function ScheduleButton({ action, of }: { action: keyof typeof actions; of: WireSchedule }) {
  const [verb, text, done] = actions[action]
  const name = `schedule ${of.name} of ${of.function}`
  const onClick = () =>
    ask({
      title: `${capitalised(action)} ${name}?`,
      verb,
      text,
      command: commands.schedule(action, of.function, of.name),
      async run(attempt) {
        await attempt.change(`POST /fnd/v1/fns/:fn_id/schedules/:name/${action}`, {
          fn_id: of.fn_id,
          name: of.name,
        })
        return `${done} ${name}`
      },
    })
  return (
    <Button label={`${verb}: ${name}`} onClick={onClick}>
      {verb}
    </Button>
  )
}

function NextStarts({
  of: { next_starts: starts = [], paused, queue_paused, zone },
}: {
  of: WireSchedule
}) {
  if (paused) return <State of="paused" />
  // A line may break between two times, but not inside one.
  const times = starts.map(at => shortTime(at, zone, nowMs.peek()).replaceAll(' ', '\u00a0'))
  return (
    <div class="lines">
      <Time at={starts[0]} absent="Never" />
      <small>{queue_paused ? 'Its queue is paused' : times.join(' · ')}</small>
    </div>
  )
}

function Results({ of: { last_calls: calls = [] } }: { of: WireSchedule }) {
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

const columns = (): (Column<WireSchedule> | false)[] => [
  {
    title: 'Schedule',
    cell: one => (
      <div class="lines">
        <FnLink name={one.function} />
        <small class="part">{one.name}</small>
      </div>
    ),
  },
  {
    title: 'When',
    kind: 'wrap',
    cell: one => (
      <div class="lines">
        {capitalised(one.meaning ?? '')}
        <small>
          <code>{one.cron}</code> · {one.zone}
        </small>
        {one.command !== undefined && (
          <small>
            Runs <code>{one.command}</code>
          </small>
        )}
      </div>
    ),
  },
  { title: 'Next starts', kind: 'wrap', cell: one => <NextStarts of={one} /> },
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
  const target = api('GET /fnd/v1/schedules', {
    query: { details: 'true', search, offset: currentOffset(), limit: size },
  })
  const page = useQuery(target, { keepsData: true })
  const empty = (
    <Empty icon="schedules" title={search ? 'No schedule matches' : 'No schedules yet'}>
      {!search && <Command text="fnd schedules add shop/report '0 7 * * MON-FRI'" />}
    </Empty>
  )
  return (
    <View
      title="Schedules"
      command={commands.schedules()}
      needs={{ deploy: 'Running or pausing a schedule' }}
    >
      <section class="card" aria-label="Schedules">
        <header>
          <Filter param="search" label="Search schedules" isSearch />
          <span class="muted end">{page.data && counted(page.data.count ?? 0, 'schedule')}</span>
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
              <Pager total={count ?? 0} size={size} />
            </>
          )}
        </Loaded>
      </section>
    </View>
  )
}
