import type { WireApp } from '../../../wire/objects.ts'
import { commands } from '../../lib/commands.ts'
import { href } from '../../lib/route.ts'
import { api } from '../../state/api.ts'
import { useAppNamed } from '../../state/cluster.ts'
import { useQuery } from '../../state/query.ts'
import { can } from '../../state/session.ts'
import { Facts, Time } from '../../ui/basics.tsx'
import { Card, Loaded, View } from '../../ui/layout.tsx'
import { TrafficCharts } from '../charts.tsx'
import { Environment } from '../environment.tsx'
import { FunctionList } from '../functions.tsx'
import { RolloutNotices } from '../rollouts.tsx'
import { currentTab, TabBar } from '../tab-bar.tsx'
import { Volumes } from '../volumes.tsx'
import { Deploys } from './deploys.tsx'
import { Quota } from './quota.tsx'
import { AppRedis } from './redis.tsx'
import { AppSummary } from './summary.tsx'

const tabs = { activity: 'Activity', deploys: 'Releases', storage: 'Storage', settings: 'Settings' }

export function AppView({ name }: { name: string }) {
  const links = (
    <>
      <a class="button" href={href(['logs'], { app: name })}>
        Logs
      </a>
      {can('admin') && (
        <a class="button" href={href(['access'], { app: name })}>
          Audit log
        </a>
      )}
    </>
  )
  return (
    <View
      title={name}
      parent={{ title: 'Apps', href: href(['apps']) }}
      command={commands.showApp(name)}
      actions={links}
      needs={{ deploy: 'A change' }}
    >
      <Loaded query={useAppNamed(name)}>{app => <Tabs key={app.id} app={app} />}</Loaded>
    </View>
  )
}

function Tabs({ app }: { app: WireApp }) {
  const tab = currentTab(tabs)
  const rollouts = useQuery(api('GET /fnd/v1/apps/:app_id/rollouts', { app_id: app.id }))
  return (
    <div class="stack">
      <TabBar label="App" tabs={tabs} />
      <RolloutNotices of={rollouts.data?.items} />
      {tab === 'activity' && (
        <>
          <AppSummary app={app} />
          <TrafficCharts appId={app.id} />
          <FunctionList app={app} />
        </>
      )}
      {tab === 'deploys' && <Deploys app={app} />}
      {tab === 'storage' && (
        <>
          <AppRedis app={app} />
          <Volumes app={app.name} />
        </>
      )}
      {tab === 'settings' && (
        <div class="columns split">
          <Environment app={app} />
          <div class="stack">
            <Quota app={app} />
            <Details app={app} />
          </div>
        </div>
      )}
    </div>
  )
}

function Details({ app }: { app: WireApp }) {
  return (
    <Card title="Settings">
      <Facts
        of={[
          ['Invoke key', app.annotations?.['fnd.io/invoke-key'] === undefined ? 'None' : 'Set'],
          // The user and the password are left out.
          ['Syslog', app.syslog_url?.replace(/\/\/.*@/, '//')],
          ['Created', <Time key="created" at={app.created_at} />],
          ['Id', <code key="id">{app.id}</code>],
        ]}
      />
    </Card>
  )
}
