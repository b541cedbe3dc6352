import { isTrouble } from '../../model/services/state.ts'
import type { WireRankedFn, WireTop } from '../../wire/history.ts'
import type { WireStatus } from '../../wire/operations/status.ts'
import { commands } from '../lib/commands.ts'
import { count, counted, countedFns, duration, percent, sentence } from '../lib/format.ts'
import {
  hasOnlyLocalData,
  headlineOf,
  problemOf,
  serviceStateOf,
  withoutStopped,
} from '../lib/problems.ts'
import { href } from '../lib/route.ts'
import { api } from '../state/api.ts'
import { useCluster } from '../state/cluster.ts'
import { type Query, useQuery } from '../state/query.ts'
import { identity } from '../state/session.ts'
import { Bar, Command, FnLink, State, toneOf } from '../ui/basics.tsx'
import { Icon } from '../ui/icon.tsx'
import { Card, Empty, Loaded, View } from '../ui/layout.tsx'
import { ErrorText } from '../ui/message.tsx'
import { Table } from '../ui/table.tsx'
import { RangeChoice, TrafficCharts } from './charts.tsx'
import { NoCopyNotice } from './no-copy.tsx'
import { Warnings } from './warnings.tsx'

const shownMax = 8

export function Overview() {
  const { status, top } = useCluster()
  const total = useQuery(api('GET /fnd/v1/fns/search', { query: { limit: 1 } })).data?.count
  return (
    <View title="Overview" command={commands.status()} actions={total !== 0 && <RangeChoice />}>
      {status.error ? (
        <UnknownHealth />
      ) : (
        <Loaded query={status}>{data => <Health status={data} functions={total} />}</Loaded>
      )}
      {status.data && hasOnlyLocalData(status.data) && <LocalVolumes />}
      {total === 0 ? (
        <FirstFunction />
      ) : (
        <div class="stack overview">
          <TrafficCharts />
          <div class="columns split">
            <div class="stack">
              <Attention top={top} />
              <Capacity />
            </div>
            <Busiest top={top} />
          </div>
        </div>
      )}
    </View>
  )
}

function LocalVolumes() {
  const volumes = useQuery(api('GET /fnd/v1/volumes'), { everyMs: 30_000 }).data?.items ?? []
  const [first, second] = volumes.filter(one => one.state !== 'unused')
  if (first === undefined) return null
  return <NoCopyNotice subject={second ? 'the volumes' : `the volume of ${first.function}`} />
}

function UnknownHealth() {
  return (
    <section class="card health neutral" aria-label="Health">
      <header>
        <Icon name="cluster" />
        <h2 class="grow">The state of the cluster is unknown</h2>
      </header>
    </section>
  )
}

function Health({ status, functions }: { status: WireStatus; functions: number | undefined }) {
  const { warnings, voters, voters_alive: alive, leader_name: leader } = status.cluster
  const { top, services } = useCluster()
  const { state, title } = headlineOf(status.cluster, top.data?.items, services)
  const facts = [
    `${alive} of ${counted(voters.length, 'voter')} up`,
    leader === null ? 'No leader' : `Leader ${leader}`,
    ...(functions === undefined ? [] : [countedFns(functions)]),
  ]
  return (
    <section class={`card health ${toneOf(state)}`} aria-label="Health">
      <header>
        <Icon name={state === 'healthy' ? 'ok' : state === 'unknown' ? 'cluster' : 'warning'} />
        <h2 class="grow">{title}</h2>
        <span class="muted">{facts.join(' · ')}</span>
      </header>
      <Warnings of={warnings} />
    </section>
  )
}

function Reason({ fn }: { fn: WireRankedFn }) {
  const { errors, calls, last_error: last, queue_depth: depth, queue_failed: failed } = fn
  const queue = (state: string, text: string) => (
    <a href={href(['queue'], { fn: fn.function, state })}>{text}</a>
  )
  return (
    <div class="lines">
      <ErrorText exception={fn.last_exception} />
      {errors > 0 && (
        <a href={href(['logs'], { fn: fn.function, since: '15m' })}>
          {percent(errors, calls)} of {counted(calls, 'call')} failed
          {last && !fn.last_exception && `, last with ${last}`}
        </a>
      )}
      {depth > 0 &&
        queue('unfinished', `${count(depth)} queued, oldest ${duration(fn.queue_oldest_ms)}`)}
      {failed > 0 && queue('failed', `${counted(failed, 'failed call')} in the queue`)}
    </div>
  )
}

function Attention({ top }: { top: Query<WireTop> }) {
  const { services, warnings } = useCluster()
  const troubled = services.filter(isTrouble)
  const others = withoutStopped(top.data?.items ?? [], services)
    .filter(fn => problemOf(fn) || fn.queue_failed > 0)
    .filter(fn => !troubled.some(one => one.fn_id === fn.fn_id && one.type === 'web'))
  const all = [
    ...troubled.map(one => ({ ...one, why: sentence(one.reason) })),
    ...warnings.flatMap(({ code, subject = '' }) =>
      code === 'rollout-failed'
        ? {
            fn_id: subject,
            function: subject,
            type: code,
            state: 'change-failed',
            why: 'It runs as before its last change.',
          }
        : [],
    ),
    ...others.map(fn => ({
      ...fn,
      type: '',
      state: serviceStateOf(fn, services) ?? problemOf(fn) ?? 'failed',
      why: <Reason fn={fn} />,
    })),
  ]
  const note =
    all.length > shownMax ? `The worst ${shownMax} of ${count(all.length)}, last` : 'Last'
  return (
    <Card title="Needs attention" note={`${note} 15 minutes`}>
      <Loaded query={top}>
        {() => (
          <Table
            rows={all.slice(0, shownMax)}
            keyOf={fn => `${fn.fn_id} ${fn.type}`}
            columns={[
              { title: 'Name', cell: fn => <FnLink name={fn.function} /> },
              { title: 'State', cell: fn => <State of={fn.state} /> },
              { title: 'Why', kind: 'wrap', cell: fn => fn.why },
            ]}
            empty={
              top.error ? (
                <Empty title="Unknown" />
              ) : (
                <Empty icon="ok" title="Nothing needs attention">
                  Nothing is failing, and no queue is behind.
                </Empty>
              )
            }
          />
        )}
      </Loaded>
    </Card>
  )
}

function Busiest({ top }: { top: Query<WireTop> }) {
  const called = top.data?.items.filter(fn => fn.calls > 0) ?? []
  const fns = called.sort((a, b) => b.calls - a.calls).slice(0, 10)
  return (
    <Card title="Busiest" note="Calls, last 15 minutes">
      <Loaded query={top}>
        {() =>
          fns.length === 0 ? (
            <Empty title="No calls" />
          ) : (
            <ul class="ranking">
              {fns.map(fn => (
                <li key={fn.fn_id}>
                  <FnLink name={fn.function} />
                  <Bar share={fn.calls / (fns[0]?.calls ?? 1)} />
                  <span>{count(fn.calls)}</span>
                </li>
              ))}
            </ul>
          )
        }
      </Loaded>
    </Card>
  )
}

function Capacity() {
  const scale = useQuery(api('GET /fnd/v1/scale'), { everyMs: 10_000 })
  return (
    <Card title="Scaling">
      <Loaded query={scale}>
        {({ hint, nodes, reasons }) => (
          <div class="padded">
            <strong>
              {hint === 'steady' ? 'Keep' : `Scale ${hint} to`} {counted(nodes, 'node')}
            </strong>
            {reasons.map(({ code, message }) => (
              <p key={code} class="muted">
                {sentence(message)}
              </p>
            ))}
          </div>
        )}
      </Loaded>
    </Card>
  )
}

export function FirstFunction({
  app = identity.value?.app ?? undefined,
}: {
  app?: string | undefined
}) {
  const steps = {
    'Write a function': `echo 'export default () => "Hello!"' > hello.ts`,
    'Deploy it': commands.deploy('hello.ts', app),
    'Call it': commands.invoke(`${app ?? 'default'}/hello`),
  }
  return (
    <section class="card welcome" aria-label="First function">
      <h2>Deploy your first function</h2>
      <p class="muted">
        It appears here with its traffic and logs. Away from the server, begin with{' '}
        <code>fnd login</code>.
      </p>
      <ol>
        {Object.entries(steps).map(([title, command]) => (
          <li key={title}>
            <strong>{title}</strong>
            <Command text={command} />
          </li>
        ))}
      </ol>
    </section>
  )
}
