import type { WireApp } from '../../../wire/objects.ts'
import type { RedisReport } from '../../../wire/redis.ts'
import { commands } from '../../lib/commands.ts'
import { bytes, count, none } from '../../lib/format.ts'
import { ApiError, api } from '../../state/api.ts'
import { useCluster } from '../../state/cluster.ts'
import { useQuery } from '../../state/query.ts'
import { can } from '../../state/session.ts'
import { Button, Meter } from '../../ui/basics.tsx'
import { ask } from '../../ui/dialog.tsx'
import { Card, Empty, Loaded } from '../../ui/layout.tsx'

export const noQuorum = new ApiError(503, 'no-leader', 'Only a leader can count the keys.')

function enable({ id, name }: WireApp): void {
  ask({
    title: `Enable Redis for ${name}?`,
    verb: 'Enable',
    text: 'The app gets REDIS_URL, and its running instances are replaced.',
    command: commands.enableRedis(name),
    async run(attempt) {
      await attempt.change('PUT /fnd/v1/apps/:app_id/redis', { app_id: id }, 'stored')
      return 'Enabled Redis'
    },
  })
}

export function AppRedis({ app }: { app: WireApp }) {
  const { hasQuorum } = useCluster()
  const target = hasQuorum ? api('GET /fnd/v1/apps/:app_id/redis', { app_id: app.id }) : undefined
  const query = useQuery(target, { everyMs: 10_000 })
  const button = can('deploy') && query.data?.enabled === false && (
    <Button label="Enable Redis" onClick={() => enable(app)}>
      Enable
    </Button>
  )
  return (
    <Card title="Redis" actions={button}>
      <Loaded query={hasQuorum ? query : { error: noQuorum }}>
        {redis =>
          redis.enabled ? (
            <Report of={redis} />
          ) : (
            <Empty title="Redis is off">
              An app can have its own, for sessions, caches and queues.
            </Empty>
          )
        }
      </Loaded>
    </Card>
  )
}

function Report({ of: redis }: { of: RedisReport }) {
  const figures = {
    Size: (
      <Meter share={redis.bytes / redis.bytes_max}>
        {bytes(redis.bytes)} of {bytes(redis.bytes_max)}
      </Meter>
    ),
    Keys: redis.keys === null ? none : count(redis.keys),
    Connections: count(redis.connections),
    Channels: count(redis.channels),
  }
  return (
    <>
      <dl class="figures wide">
        {Object.entries(figures).map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
      {redis.not_connected.map(({ fn, reason }) => (
        <p key={fn} class="aside">
          {fn} is not connected: {reason}
        </p>
      ))}
    </>
  )
}
