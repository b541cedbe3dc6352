/** What matters of a service that holds state, such as a database. */

import type { ComponentChildren } from 'preact'
import { nounOf } from '../../../model/fn-noun.ts'
import { serviceNameOf } from '../../../model/services/names.ts'
import { usersOf } from '../../../volumes/messages/sharing-texts.ts'
import type { RunningFn, WireFnMatch } from '../../../wire/functions.ts'
import { hasVolume } from '../../lib/fn-page.ts'
import { capitalised, count, none } from '../../lib/format.ts'
import { memoryLimitOf } from '../../lib/limits.ts'
import { api } from '../../state/api.ts'
import { useCluster } from '../../state/cluster.ts'
import { hrefWith } from '../../state/location.ts'
import { useMemoryUse } from '../../state/memory.ts'
import { useQuery } from '../../state/query.ts'
import { Badge, Copy, State, Time } from '../../ui/basics.tsx'
import { Card } from '../../ui/layout.tsx'
import { Memory } from '../../ui/memory.tsx'

export function StatefulFigures({ fn, details }: { fn: WireFnMatch; details: RunningFn }) {
  const { tcp, published, connections, restarts, last_exit: lastExit } = details
  const web = useCluster().services.find(one => one.fn_id === fn.fn_id && one.type === 'web')
  const usedBytes = useMemoryUse([fn.fn_id]).get(fn.fn_id)
  const offsiteAt = useCluster().status.data?.last_offsite_at
  const isUnknown = restarts === undefined
  const figures: Record<string, ComponentChildren> = {
    ...(web && { State: <State of={web.state} /> }),
    ...((tcp ?? published) && {
      Connections: connections === undefined ? none : count(connections),
    }),
    Memory: <Memory usedBytes={usedBytes} limitMb={memoryLimitOf(fn)} />,
    ...(web && { Restarts: isUnknown ? none : count(restarts) }),
    ...(hasVolume(details) && { 'Last snapshot': <LastSnapshot name={fn.function} /> }),
    ...(hasVolume(details) && offsiteAt && { 'Off-site backup': <Time at={offsiteAt} /> }),
  }
  return (
    <Card title={capitalised(nounOf({ isService: details.is_service }))}>
      <dl class="figures wide">
        {Object.entries(figures).map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
      {lastExit && (
        <p class="aside">
          It last ended <Time at={lastExit.at} />: {lastExit.reason}
        </p>
      )}
      {isUnknown && (
        <p class="aside">Connections and restarts are shown once all nodes are upgraded.</p>
      )}
    </Card>
  )
}

function LastSnapshot({ name }: { name: string }) {
  const { data } = useQuery(api('GET /fnd/v1/volumes'))
  if (data === undefined) return <>{none}</>
  const last = data.items.find(one => usersOf(one).includes(name))?.last_snapshot
  return (
    <a href={hrefWith({ tab: 'volume' })}>
      <Time at={last?.created_at} absent="None yet" />
    </a>
  )
}

export function PublishedPorts({ ports }: { ports: RunningFn['published'] }) {
  if (ports === undefined) return null
  return (
    <Card title="Published ports" note="Open on every node">
      <ul class="list">
        {ports.map(text => (
          <li key={text}>
            <code class="grow">{text}</code>
          </li>
        ))}
      </ul>
    </Card>
  )
}

export function PrivateAddresses({ name, tcp }: { name: string; tcp: RunningFn['tcp'] }) {
  if (tcp === undefined) return null
  const [, fnName = ''] = name.split('/')
  const host = serviceNameOf(fnName)
  return (
    <Card title="Private addresses" note="The same on every node">
      <ul class="list labelled">
        {tcp.flatMap(({ port, address, is_for_tunnels: isForTunnels }) =>
          [
            ...(host ? [{ label: 'In this app', text: `${host}:${port}`, what: 'name' }] : []),
            { label: 'On a node', text: address, what: 'address' },
            ...(isForTunnels
              ? []
              : [{ label: 'In config', text: `\${tcp:${fnName}:${port}}`, what: 'reference' }]),
          ].map(({ label, text, what }) => (
            <li key={text}>
              <Badge>{label}</Badge>
              <code class="grow">{text}</code>
              <Copy text={text} what={what} />
            </li>
          )),
        )}
      </ul>
    </Card>
  )
}
