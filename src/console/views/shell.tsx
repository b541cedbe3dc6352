/** The frame around the views: navigation, the cluster's health, and warnings about the data. */

import { useEffect, useErrorBoundary, useLayoutEffect, useRef } from 'preact/hooks'
import { capitalised, localTime } from '../lib/format.ts'
import { headlineOf, servicesOf } from '../lib/problems.ts'
import { href } from '../lib/route.ts'
import { api, token } from '../state/api.ts'
import { ClusterContext, useCluster } from '../state/cluster.ts'
import { route } from '../state/location.ts'
import { theme, toggleTheme } from '../state/page.ts'
import { gaps, useQuery } from '../state/query.ts'
import { can, identity, signOut } from '../state/session.ts'
import { Button, Notice, State } from '../ui/basics.tsx'
import { Overlays, openDialog } from '../ui/dialog.tsx'
import { Icon, Logo } from '../ui/icon.tsx'
import { Empty, View } from '../ui/layout.tsx'
import { Access } from './access/access.tsx'
import { AppView } from './app/app.tsx'
import { Apps } from './app/apps.tsx'
import { Cluster } from './cluster/cluster.tsx'
import { FunctionView } from './function/function.tsx'
import { Functions } from './functions.tsx'
import { Logs } from './logs/logs.tsx'
import { Overview } from './overview.tsx'
import { CallView } from './queue/call.tsx'
import { Queue } from './queue/queue.tsx'
import { Schedules } from './schedules.tsx'

const views = {
  overview: Overview,
  apps: Apps,
  functions: Functions,
  logs: Logs,
  queue: Queue,
  schedules: Schedules,
  cluster: Cluster,
  access: Access,
}
const sections = Object.keys(views) as (keyof typeof views)[]

function CurrentView() {
  const [error] = useErrorBoundary(reportError)
  const [section = 'overview', ...rest] = route.value.path
  if (!error && section === 'functions' && rest[0]) return <FunctionView name={rest.join('/')} />
  if (!error && section === 'apps' && rest[0]) return <AppView name={rest[0]} />
  if (!error && section === 'queue' && rest[0]) return <CallView id={rest[0]} />
  const known = sections.find(one => one === section)
  const Current = known && views[known]
  if (!error && Current) return <Current />
  return (
    <View title={error ? 'Error' : 'Not found'}>
      <Empty icon="warning" title={error ? 'This view failed' : 'There is no such view'}>
        {error ? `${error}. Reload the page.` : <a href="#/">Go to the overview</a>}
      </Empty>
    </View>
  )
}

function focusSearch(event: KeyboardEvent): void {
  const isTyping = (event.target as Element).closest('input, textarea, select, dialog')
  if (event.key !== '/' || isTyping || event.ctrlKey || event.metaKey) return
  event.preventDefault()
  const search = document.querySelector<HTMLElement>('main input[type=search]')
  if (search) search.focus()
  else location.hash = href(['functions'])
}

export function Shell() {
  const status = useQuery(api('GET /fnd/v1/status'), { isUrgent: true })
  const nodes = useQuery(api('GET /fnd/v1/nodes'), { isUrgent: true })
  const main = useRef<HTMLElement>(null)
  const place = route.value.path.join('/')
  const ranking = api('GET /fnd/v1/top', { query: { window: '15m', limit: 1000 } })
  const top = useQuery(ranking, { keepsData: true, version: place, isUrgent: true })
  const services = status.data ? servicesOf(status.data) : []
  const firstPlace = useRef<string | undefined>(place)
  useLayoutEffect(() => {
    if (place === firstPlace.current) return
    firstPlace.current = undefined
    openDialog(undefined)
    if (!main.current?.contains(document.activeElement)) main.current?.focus()
    scrollTo(0, 0)
  }, [place])
  useEffect(() => {
    addEventListener('keydown', focusSearch)
    return () => {
      removeEventListener('keydown', focusSearch)
      openDialog(undefined)
    }
  }, [])
  return (
    <ClusterContext.Provider value={{ status, nodes, top, services }}>
      <div class="shell">
        <button type="button" class="button skip" onClick={() => main.current?.focus()}>
          Skip to content
        </button>
        <Sidebar />
        <main ref={main} tabIndex={-1}>
          <Banner />
          <CurrentView key={place} />
        </main>
      </div>
      <Overlays />
    </ClusterContext.Provider>
  )
}

function Sidebar() {
  const { status, top, services } = useCluster()
  const headline = status.error
    ? undefined
    : status.data && headlineOf(status.data.cluster, top.data?.items, services)
  const [current = 'overview'] = route.value.path
  const { name, role, app } = identity.value ?? {}
  const other = theme.value === 'dark' ? 'light' : 'dark'
  return (
    <header class="sidebar">
      <div class="brand">
        <Logo />
        <strong>fnd</strong>
        <span class="muted">{status.data?.version}</span>
      </div>
      <nav aria-label="Views">
        {sections
          .filter(section => section !== 'access' || can('admin'))
          .map(section => (
            <a
              key={section}
              href={href(section === 'overview' ? [] : [section])}
              aria-current={section === current ? 'page' : undefined}
            >
              <Icon name={section} />
              {section === 'functions' ? (
                <span>
                  Services<span class="more">, functions</span>
                </span>
              ) : (
                capitalised(section)
              )}
            </a>
          ))}
      </nav>
      <a class="pulse" href={href([])} title={headline?.title}>
        <State of={headline?.state ?? 'unknown'} />
      </a>
      <div class="account">
        <div class="grow">
          <strong>{name}</strong>
          <small>{app ? `${role} in ${app}` : role}</small>
        </div>
        <Button kind="quiet" icon={other} label={`Use the ${other} theme`} onClick={toggleTheme} />
        {token.value && <Button kind="quiet" icon="leave" label="Sign out" onClick={signOut} />}
      </div>
    </header>
  )
}

function Banner() {
  const { status, hasQuorum, nodeName } = useCluster()
  const all = [...gaps.value.values()]
  const missing = [...new Set(all.flatMap(gap => gap.missing))].sort().map(nodeName)
  const staleMs = Math.min(...all.map(gap => gap.staleMs ?? Infinity))
  const { voters_alive: alive, voters = [] } = status.data?.cluster ?? {}
  return (
    <>
      {status.error?.code === 'token-unconfirmed' ? (
        <Notice tone="bad" title="This node cannot confirm your token.">
          It has no contact with a leader. Sign out, and use the admin token, which still works.
        </Notice>
      ) : status.error ? (
        <Notice tone="bad" title={status.error.message}>
          The console keeps trying.
        </Notice>
      ) : (
        !hasQuorum && (
          <Notice tone="bad" title={`No quorum: ${alive} of ${voters.length} voters reachable.`}>
            Deployed apps still respond, and you can read logs, charts and settings. Changes, the
            queue, schedules and access tokens need a quorum.
          </Notice>
        )
      )}
      {(staleMs < Infinity || missing.length > 0) && (
        <Notice tone="warn">
          {staleMs < Infinity &&
            `Some data is stale: it was last updated at ${localTime(staleMs).slice(11, 19)}. `}
          {missing.length > 0 &&
            `No response from ${missing.join(', ')}, so figures and logs are incomplete.`}
        </Notice>
      )}
    </>
  )
}
