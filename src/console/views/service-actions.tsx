/** Restarts, stops and starts a service together with its workers. */
import { commands } from '../lib/commands.ts'
import { sentence } from '../lib/format.ts'
import { errorOf, request } from '../state/api.ts'
import { useCluster } from '../state/cluster.ts'
import { can } from '../state/session.ts'
import { Button, Notice } from '../ui/basics.tsx'
import { Action, openDialog } from '../ui/dialog.tsx'

const changes = {
  restart: {
    verb: 'Restart',
    begun: 'Restarting',
    effect:
      'Its instances and workers are replaced, and the old ones serve until the new ones are ' +
      'ready. A service with a volume stops first, so its clients wait.',
  },
  stop: {
    verb: 'Stop',
    begun: 'Stopping',
    effect:
      'Visitors get 503, its private ports refuse clients, queued calls wait, and its workers ' +
      'end. Its volume and its settings stay.',
  },
  start: {
    verb: 'Start',
    begun: 'Starting',
    effect:
      'It takes requests again, and its workers and queued calls run. A finished service runs again.',
  },
} as const

type Change = keyof typeof changes

interface Service {
  fnId: string
  /** `app/name` */
  name: string
}

/** Names a database outside a volume, which ends with its instance. */
function findLosses({ fnId }: Service): Promise<string[]> {
  return request('GET /fnd/v1/discards', { query: { fn_ids: fnId, restart: 'true' } }).then(
    ({ items }) => items.map(({ warning }) => sentence(warning.replace(/^warning: /, ''))),
    cause => [
      `It is unknown whether data outside a volume would be lost. ${errorOf(cause).message}`,
    ],
  )
}

async function askFor(change: Change, service: Service): Promise<void> {
  const { verb, begun, effect } = changes[change]
  const { fnId: fn_id, name } = service
  const losses = change === 'start' ? [] : await findLosses(service)
  const run = async () => {
    if (change === 'restart') await request('POST /fnd/v1/fns/:fn_id/restart', { fn_id, body: {} })
    else await request(`POST /fnd/v1/fns/:fn_id/${change}`, { fn_id })
    return `${begun} ${name}`
  }
  openDialog(
    <Action
      title={`${verb} ${name}?`}
      verb={verb}
      command={commands.service(change, name)}
      isDestructive={change === 'stop' || losses.length > 0}
      run={run}
    >
      <p>{effect}</p>
      {losses.map(text => (
        <Notice key={text} tone="bad">
          {text}
        </Notice>
      ))}
    </Action>,
  )
}

/** Empty for a function with a handler, unless it was stopped. */
export function ServiceActions(service: Service) {
  const own = useCluster().services.filter(one => one.fn_id === service.fnId)
  const isStopped = own.length > 0 && own.every(({ state }) => /^stopp(ed|ing)$/.test(state))
  if (!can('deploy') || !(isStopped || own.some(one => one.is_service))) return null
  const isFinished = own.some(({ state }) => state === 'finished')
  const offered: Change[] = isStopped ? ['start'] : [isFinished ? 'start' : 'restart', 'stop']
  return (
    <>
      {offered.map(change => (
        <Button
          key={change}
          label={`${changes[change].verb} ${service.name}`}
          onClick={() => void askFor(change, service)}
        >
          {changes[change].verb}
        </Button>
      ))}
    </>
  )
}
