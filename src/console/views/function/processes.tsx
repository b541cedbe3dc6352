import type { WireProcessType } from '../../../wire/functions.ts'
import { count, none } from '../../lib/format.ts'
import { useCluster } from '../../state/cluster.ts'
import { State } from '../../ui/basics.tsx'
import { Card, Empty } from '../../ui/layout.tsx'
import { Table } from '../../ui/table.tsx'

function summaryOf({ type, count, processes }: WireProcessType): string {
  return `${type}: ${processes.filter(one => one.state === 'running').length} of ${count} running`
}

/** The processes of a Procfile, other than `web`. */
export function Processes({ types }: { types: readonly WireProcessType[] }) {
  const { nodeName } = useCluster()
  if (types.length === 0) return null
  return (
    <Card title="Processes" note={types.map(summaryOf).join(' · ')}>
      <Table
        rows={types.flatMap(({ command, processes }) =>
          processes.map(one => ({ ...one, command })),
        )}
        keyOf={one => `${one.name} ${one.node}`}
        columns={[
          {
            title: 'Process',
            cell: ({ name, command }) => (
              <div class="lines">
                <span class="name">{name}</span>
                <small class="clip" title={command}>
                  {command}
                </small>
              </div>
            ),
          },
          { title: 'State', cell: one => <State of={one.state} /> },
          { title: 'Node', cell: one => nodeName(one.node) },
          { title: 'Restarts', kind: 'number', cell: one => count(one.restarts) },
          { title: 'Last exit', kind: 'wrap', cell: one => one.last_exit ?? none },
        ]}
        empty={<Empty title="No processes" />}
      />
    </Card>
  )
}
