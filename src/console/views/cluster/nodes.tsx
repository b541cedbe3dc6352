import { useSignal } from '@preact/signals'
import type { WireNode } from '../../../wire/operations/cluster.ts'
import type { NodeLoad } from '../../../wire/operations/status.ts'
import { commands } from '../../lib/commands.ts'
import { bytes, capitalised, count, counted, localTime, none } from '../../lib/format.ts'
import type { Attempt } from '../../state/attempt.ts'
import { useCluster } from '../../state/cluster.ts'
import { can } from '../../state/session.ts'
import { Badge, Button, Command, Meter, Notice, State } from '../../ui/basics.tsx'
import { Action, ask } from '../../ui/dialog.tsx'
import { Field } from '../../ui/fields.tsx'
import { Card, Empty, Loaded } from '../../ui/layout.tsx'
import { type Column, Table } from '../../ui/table.tsx'

const actions = {
  drain: {
    verb: 'Drain',
    text:
      'It takes no new calls and fails /readyz, so the other nodes get its load. It gives up ' +
      'leadership, and its vote if another node can take it.',
    done: 'is draining',
  },
  undrain: { verb: 'Undrain', text: 'It accepts calls again.', done: 'accepts calls again' },
  transfer: {
    verb: 'Make leader',
    text: 'Leadership moves to this node. Changes and queued calls wait for a moment.',
    done: 'is the leader',
  },
} as const

const lastDrainText =
  'No other node can take its load. It takes no new calls and fails /readyz, so your apps are ' +
  'unavailable until you undrain it.'

function NodeButton({ action, id }: { action: keyof typeof actions; id: number }) {
  const { verb, text, done } = actions[action]
  const { nodes, nodeName } = useCluster()
  const name = nodeName(id)
  const hasOthers = nodes.data?.items.some(
    one => one.id !== id && one.state === 'active' && one.health !== 'down',
  )
  const onClick = () =>
    ask({
      title: action === 'transfer' ? `Make ${name} the leader?` : `${verb} ${name}?`,
      verb,
      text: action === 'drain' && !hasOthers ? lastDrainText : text,
      isDestructive: action === 'drain',
      command: commands.node(action, id),
      async run(attempt) {
        if (action === 'transfer')
          await attempt.change('POST /fnd/v1/nodes/transfer', { body: { to: id } })
        else await attempt.change(`POST /fnd/v1/nodes/:node_id/${action}`, { node_id: id })
        return `${name} ${done}`
      },
    })
  return (
    <Button label={`${verb}: ${name}`} onClick={onClick}>
      {verb}
    </Button>
  )
}

function Role({ of }: { of: WireNode['role'] }) {
  if (useCluster().nodes.error) return <>{none}</>
  return <Badge tone={of === 'leader' ? 'info' : 'neutral'}>{capitalised(of)}</Badge>
}

type Row = WireNode & { readonly title: string; readonly load: NodeLoad | undefined }

const loadColumns: Column<Row>[] = [
  {
    title: 'CPU',
    cell: ({ load }) =>
      typeof load?.cores_busy === 'number' ? (
        <Meter share={load.cores_busy}>
          {Math.round(100 * load.cores_busy)}% of {counted(load.cores, 'core')}
        </Meter>
      ) : (
        none
      ),
  },
  {
    title: 'Memory',
    cell: ({ load }) =>
      load ? (
        <Meter share={load.memory_mb_used / load.memory_mb}>
          {bytes(load.memory_mb_used * 2 ** 20)} of {bytes(load.memory_mb * 2 ** 20)}
        </Meter>
      ) : (
        none
      ),
  },
  {
    title: 'Disk',
    cell: ({ load }) =>
      load ? (
        <Meter share={1 - load.disk_bytes_free / load.disk_bytes}>
          {bytes(load.disk_bytes_free)} free
        </Meter>
      ) : (
        none
      ),
  },
]

const columns = (): (Column<Row> | false)[] => [
  {
    title: 'Node',
    cell: node => (
      <div class="lines">
        <span class="name">{node.title}</span>
        <small>{node.address}</small>
      </div>
    ),
  },
  { title: 'Id', cell: node => node.id },
  {
    title: 'State',
    cell: ({ health, state, problem }) => (
      <span title={problem ?? undefined}>
        <State of={health === 'up' && state !== 'active' ? state : health} />
      </span>
    ),
  },
  {
    title: 'Role',
    cell: ({ role }) => <Role of={role} />,
  },
  { title: 'Version', cell: node => node.version },
  ...loadColumns,
  { title: 'Lag', kind: 'number', cell: ({ lag }) => (lag === null ? none : count(lag)) },
  can('admin') && {
    title: 'Actions',
    kind: 'actions',
    cell: ({ id, role, state, health }) => (
      <>
        {role === 'voter' && state === 'active' && health === 'up' && (
          <NodeButton action="transfer" id={id} />
        )}
        {(state === 'active' || state === 'draining') && (
          <NodeButton action={state === 'active' ? 'drain' : 'undrain'} id={id} />
        )}
      </>
    ),
  },
]

export function Nodes({ loads }: { loads: readonly NodeLoad[] }) {
  const { nodes, nodeName } = useCluster()
  const rowOf = (node: WireNode) => {
    return { ...node, title: nodeName(node.id), load: loads.find(({ id }) => id === node.id) }
  }
  return (
    <Card title="Nodes">
      <Loaded query={nodes}>
        {({ items }) => (
          <Table
            rows={items.map(rowOf)}
            keyOf={node => node.id}
            columns={columns()}
            empty={<Empty title="No nodes" />}
          />
        )}
      </Loaded>
    </Card>
  )
}

export function AddNode() {
  const hours = useSignal('1')
  const run = async (attempt: Attempt) => {
    const made = await attempt.change('POST /fnd/v1/token', {
      body: { ttl_s: Number(hours.value) * 3600 },
    })
    return (
      <>
        <p>Run this on the new machine before {localTime(made.expires_at).slice(0, 16)}.</p>
        <Command text={commands.join(made.token, made.address)} />
        <Notice tone="warn">Anyone who has it can join the cluster and read all its data.</Notice>
      </>
    )
  }
  return (
    <Action
      title="Add a node"
      verb="Show join command"
      command={commands.joinToken(`${hours.value}h`)}
      worksWithoutQuorum
      run={run}
    >
      <p>This creates a token with which another machine can join the cluster.</p>
      <Field
        label="Valid for"
        value={hours}
        options={{ 1: '1 hour', 24: '1 day', 168: '7 days' }}
      />
    </Action>
  )
}
