/** Restarts, stops and starts a service together with its workers. */
import { commands } from '../lib/commands.ts'
import { useCluster } from '../state/cluster.ts'
import { can } from '../state/session.ts'
import { Button } from '../ui/basics.tsx'
import { ask } from '../ui/dialog.tsx'

const changes = {
  restart: {
    verb: 'Restart',
    done: 'Restarted',
    effect:
      'Its instances and workers are replaced, and the old ones serve until the new ones are ' +
      'ready. A service with a volume stops first, so its clients wait.',
  },
  stop: {
    verb: 'Stop',
    done: 'Stopped',
    effect:
      'Visitors get 503, its private ports refuse clients, queued calls wait, and its workers ' +
      'end. Its volume and its settings stay.',
  },
  start: {
    verb: 'Start',
    done: 'Started',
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

function askFor(change: Change, { fnId: fn_id, name }: Service): void {
  const { verb, done, effect } = changes[change]
  ask({
    title: `${verb} ${name}?`,
    verb,
    text: effect,
    command: commands.service(change, name),
    isDestructive: change === 'stop',
    async run(attempt) {
      if (change === 'restart')
        await attempt.change('POST /fnd/v1/fns/:fn_id/restart', { fn_id, body: {} }, 'running')
      else {
        const expectation = change === 'stop' ? 'stopped' : 'running'
        await attempt.change(`POST /fnd/v1/fns/:fn_id/${change}`, { fn_id }, expectation)
      }
      return `${done} ${name}`
    },
  })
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
          onClick={() => askFor(change, service)}
        >
          {changes[change].verb}
        </Button>
      ))}
    </>
  )
}
