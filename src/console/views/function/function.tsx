import type { RunningFn, WireFnMatch } from '../../../wire/functions.ts'
import type { WireTrigger } from '../../../wire/objects.ts'
import type { ResultOf } from '../../../wire/routes.ts'
import type { WireService } from '../../../wire/services.ts'
import { urlsOf } from '../../lib/addresses.ts'
import { commands } from '../../lib/commands.ts'
import { hasVolume, takesCalls } from '../../lib/fn-page.ts'
import { counted, none } from '../../lib/format.ts'
import { memoryLimitOf } from '../../lib/limits.ts'
import { appHref, appOf, href } from '../../lib/route.ts'
import { methodsOf } from '../../lib/test-request.ts'
import { api } from '../../state/api.ts'
import { useCluster, useFnNamed } from '../../state/cluster.ts'
import { mapQuery, type Query, useQuery } from '../../state/query.ts'
import { can } from '../../state/session.ts'
import { Address } from '../../ui/address.tsx'
import { Badge } from '../../ui/basics.tsx'
import { Card, Empty, Loaded, View } from '../../ui/layout.tsx'
import { Memory } from '../../ui/memory.tsx'
import { LogCard } from '../../ui/message.tsx'
import { Table } from '../../ui/table.tsx'
import { Traffic, useHistory } from '../charts.tsx'
import { FnFailures } from '../failures.tsx'
import { NoCopyNotice } from '../no-copy.tsx'
import { RolloutNotices } from '../rollouts.tsx'
import { ServiceActions } from '../service-actions.tsx'
import { currentTab, TabBar } from '../tab-bar.tsx'
import { Snapshots, Volumes } from '../volumes.tsx'
import { Processes } from './processes.tsx'
import { Settings } from './settings.tsx'
import { StateNotices } from './state-notices.tsx'
import { PrivateAddresses, PublishedPorts, StatefulFigures } from './stateful.tsx'
import { Test } from './test.tsx'
import { SplitNotice, Versions } from './versions.tsx'

interface Runtime {
  details: Query<RunningFn>
  triggers: Query<ResultOf<'GET /v2/triggers'>>
  /** False for a service that has only private ports. */
  showsCalls: boolean
}

function useRuntime(fn: WireFnMatch | undefined): Runtime {
  const report = useQuery(fn && api('GET /fnd/v1/fns/:fn_id', { fn_id: fn.fn_id }))
  const details = mapQuery(report, data => ('instances' in data ? data : undefined))
  const query = fn && { app_id: fn.app_id, fn_id: fn.fn_id, per_page: 100 }
  const triggers = useQuery(query && api('GET /v2/triggers', { query }))
  const hasTrigger = Boolean(triggers.data?.items.length)
  return { details, triggers, showsCalls: !details.data || takesCalls(details.data, hasTrigger) }
}

export function FunctionView({ name }: { name: string }) {
  const found = useFnNamed(name)
  const runtime = useRuntime(found.data)
  const link = (view: string, text: string) => (
    <a class="button" href={href([view], { fn: name })}>
      {text}
    </a>
  )
  return (
    <View
      title={name}
      parent={{ title: 'Services and functions', href: href(['functions']) }}
      command={commands.showFn(name)}
      needs={{ deploy: 'A change or a test request' }}
      actions={
        <>
          <a class="button" href={appHref(appOf(name))}>
            App
          </a>
          {link('logs', 'Logs')}
          {runtime.showsCalls && link('queue', 'Queue')}
          {found.data && <ServiceActions fnId={found.data.fn_id} name={name} />}
        </>
      }
    >
      <Loaded query={found}>{fn => <Tabs key={fn.fn_id} fn={fn} runtime={runtime} />}</Loaded>
    </View>
  )
}

function Tabs({ fn, runtime }: { fn: WireFnMatch; runtime: Runtime }) {
  const { details, triggers, showsCalls } = runtime
  const tabs = {
    activity: 'Activity',
    versions: 'Versions',
    ...(details.data && hasVolume(details.data) && { volume: 'Volume' }),
    settings: 'Settings',
    ...(can('deploy') && showsCalls && { test: 'Test' }),
  }
  const tab = currentTab(tabs)
  const rollouts = useQuery(api('GET /fnd/v1/fns/:fn_id/rollouts', { fn_id: fn.fn_id })).data?.items
  return (
    <div class="stack">
      <TabBar label="Details" tabs={tabs} hasCharts={showsCalls} />
      <StateNotices fnId={fn.fn_id} />
      <RolloutNotices of={rollouts} />
      {tab === 'activity' && <SplitNotice fn={fn} rollout={rollouts?.[0]} />}
      {tab === 'activity' && (
        <Loaded query={details}>
          {data => <Activity fn={fn} details={data} runtime={runtime} />}
        </Loaded>
      )}
      {tab === 'versions' && <Versions fn={fn} rollout={rollouts?.[0]} />}
      {tab === 'volume' && (
        <>
          <NoCopyNotice subject="this data" />
          <Volumes fn={fn.function} />
          <Snapshots name={fn.function} />
        </>
      )}
      {tab === 'settings' && (
        <Loaded query={details}>
          {data => <Settings limitsMemory={fn.limits_memory} name={fn.function} fn={data} />}
        </Loaded>
      )}
      {tab === 'test' && (
        <Loaded query={triggers}>{({ items }) => <Test fn={fn} triggers={items} />}</Loaded>
      )}
    </div>
  )
}

interface ActivityProps {
  fn: WireFnMatch
  details: RunningFn
  runtime: Runtime
}

function Activity({ fn, details, runtime: { triggers, showsCalls } }: ActivityProps) {
  return (
    <div class="stack">
      <PublishedPorts ports={details.published} />
      <PrivateAddresses name={fn.function} tcp={details.tcp} />
      {hasVolume(details) && <NoCopyNotice subject="this data" />}
      {details.holds_state && <StatefulFigures fn={fn} details={details} />}
      {showsCalls && <History fn={fn} />}
      <Processes fn={fn} types={details.process_types ?? []} />
      <div class={showsCalls ? 'columns split' : 'stack'}>
        {showsCalls && <Addresses details={details} triggers={triggers} />}
        <Instances details={details} limitMb={memoryLimitOf(fn)} showsCalls={showsCalls} />
      </div>
      <LogCard title="Recent output" lines={10} fnId={fn.fn_id} name={fn.function} />
    </div>
  )
}

function History({ fn }: { fn: WireFnMatch }) {
  return (
    <Loaded query={useHistory({ fnId: fn.fn_id })}>
      {history => (
        <div class="stack">
          <Traffic history={history} isOneFn />
          <FnFailures name={fn.function} history={history} />
        </div>
      )}
    </Loaded>
  )
}

function addressesOf(trigger: WireTrigger) {
  const methods = methodsOf(trigger)?.join(' ') ?? 'ANY'
  return urlsOf(trigger).map(text => ({ methods, text, isPage: true }))
}

function Addresses({ details, triggers }: { details: RunningFn; triggers: Runtime['triggers'] }) {
  const invoke = details.annotations?.['fnproject.io/fn/invokeEndpoint']
  const byId = invoke ? [{ methods: 'POST', text: String(invoke), isPage: false }] : []
  return (
    <Card title="Addresses">
      <Loaded query={triggers}>
        {({ items }) => (
          <ul class="list">
            {[...items.flatMap(addressesOf), ...byId].map(({ methods, text, isPage }) => (
              <li key={methods + text}>
                <Badge>{methods}</Badge>
                <Address url={text} isPage={isPage} />
              </li>
            ))}
          </ul>
        )}
      </Loaded>
    </Card>
  )
}

interface InstancesProps {
  details: RunningFn
  limitMb: number
  showsCalls: boolean
}

function Instances({ details, limitMb, showsCalls }: InstancesProps) {
  const { nodeName, services } = useCluster()
  const { id, busy, waiting, instances, process_types: types, is_static: isStatic } = details
  const web = services.find(one => one.fn_id === id && one.type === 'web')
  const memory = (all: RunningFn['instances']) => {
    const sum = all.reduce((total, one) => total + (one.memory_bytes ?? 0), 0)
    return sum === 0 ? none : <Memory usedBytes={sum} limitMb={all.length * limitMb} />
  }
  return (
    <Card
      title="Instances"
      note={showsCalls && `${busy} busy, ${counted(waiting, 'call')} waiting`}
    >
      <Table
        rows={[...Map.groupBy(instances, one => one.node)]}
        keyOf={([node]) => node ?? 0}
        columns={[
          { title: 'Node', cell: ([node]) => nodeName(node) },
          { title: 'Instances', kind: 'number', cell: ([, all]) => all.length },
          { title: 'Memory', cell: ([, all]) => memory(all) },
        ]}
        empty={
          <Empty title="No instances">
            {whyNoInstances(isStatic === true, Boolean(types?.length), web)}
          </Empty>
        }
      />
    </Card>
  )
}

function whyNoInstances(
  isStatic: boolean,
  hasProcesses: boolean,
  web: WireService | undefined,
): string {
  if (isStatic) return 'Every node serves the files of a static site itself.'
  if (web !== undefined) return `It is ${web.state}: ${web.reason}.`
  return hasProcesses ? 'Only a web process has them.' : 'The next call starts one.'
}
