import { signal } from '@preact/signals'
import { useMemo } from 'preact/hooks'
import type { WireFnMatch, WireProcessType } from '../../../wire/functions.ts'
import { commands } from '../../lib/commands.ts'
import { count, none } from '../../lib/format.ts'
import type { Attempt } from '../../state/attempt.ts'
import { useCluster } from '../../state/cluster.ts'
import { can } from '../../state/session.ts'
import { Button, State } from '../../ui/basics.tsx'
import { Action, openDialog } from '../../ui/dialog.tsx'
import { Field } from '../../ui/fields.tsx'
import { Card, Empty } from '../../ui/layout.tsx'
import { Table } from '../../ui/table.tsx'

function summaryOf({ type, count, processes }: WireProcessType): string {
  return `${type}: ${processes.filter(one => one.state === 'running').length} of ${count} running`
}

interface ProcessesProps {
  fn: WireFnMatch
  types: readonly WireProcessType[]
}

function Scale({ fn, types }: ProcessesProps) {
  const fields = useMemo(() => types.map(one => ({ ...one, text: signal(String(one.count)) })), [])
  const edited = fields.filter(({ count, text }) => text.value.trim() !== String(count))
  const wanted = new Map(edited.map(({ type, text }) => [type, text.value.trim()]))
  const pairs = Array.from(wanted, pair => pair.join('='))
  const run = async (attempt: Attempt): Promise<string> => {
    if (pairs.length === 0) return 'Nothing was changed'
    // Someone else may have changed another count since the dialog was opened.
    const fn_id = fn.fn_id
    const report = await attempt.client.request('GET /fnd/v1/fns/:fn_id', { fn_id })
    const stored = ('process_types' in report && report.process_types) || types
    const text = stored.map(({ type, count }) => `${type}=${wanted.get(type) ?? count}`).join()
    const body = { annotations: { 'fnd.io/processes': text } }
    await attempt.change('PUT /v2/fns/:fn_id', { fn_id, body }, 'stored')
    return `${fn.function} is set to run ${text}`
  }
  const isValid = [...wanted.values()].every(text => /^\d{1,9}$/.test(text))
  return (
    <Action
      title={`Scale the workers of ${fn.function}`}
      verb="Scale"
      command={commands.scale(fn.function, pairs.length > 0 ? pairs : ['TYPE=COUNT'])}
      invalid={isValid ? undefined : 'A count must be a whole number.'}
      run={run}
    >
      <p>Each count is for the whole cluster, and 0 turns a type off.</p>
      <div class="field-pairs">
        {fields.map(({ type, text }) => (
          <Field key={type} label={type} value={text} inputMode="numeric" />
        ))}
      </div>
    </Action>
  )
}

/** The processes of a Procfile, other than `web`. */
export function Processes({ fn, types }: ProcessesProps) {
  const { nodeName } = useCluster()
  if (types.length === 0) return null
  const scale = can('deploy') && (
    <Button label="Scale workers" onClick={() => openDialog(<Scale fn={fn} types={types} />)}>
      Scale
    </Button>
  )
  return (
    <Card title="Processes" note={types.map(summaryOf).join(' · ')} actions={scale}>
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
