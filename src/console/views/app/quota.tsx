import { useSignal } from '@preact/signals'
import type { WireApp } from '../../../wire/objects.ts'
import { commands } from '../../lib/commands.ts'
import { count } from '../../lib/format.ts'
import { quotaAnnotation, quotaOf } from '../../lib/limits.ts'
import { api } from '../../state/api.ts'
import type { Attempt } from '../../state/attempt.ts'
import { useCluster } from '../../state/cluster.ts'
import { useQuery } from '../../state/query.ts'
import { can } from '../../state/session.ts'
import { Button, Facts, Meter } from '../../ui/basics.tsx'
import { Action, openDialog } from '../../ui/dialog.tsx'
import { Field } from '../../ui/fields.tsx'
import { Card, Empty, Loaded } from '../../ui/layout.tsx'

export function QuotaMeter({ usedMb, quotaMb }: { usedMb: number; quotaMb: number }) {
  return (
    <Meter share={usedMb / quotaMb}>
      {count(usedMb)} of {count(quotaMb)} MiB
    </Meter>
  )
}

export function Quota({ app }: { app: WireApp }) {
  const quotaMb = quotaOf(app)
  const edit = can('admin') && (
    <Button label="Edit quota" onClick={() => openDialog(<EditQuota app={app} />)}>
      Edit
    </Button>
  )
  return (
    <Card
      title="Memory quota"
      note={quotaMb && (edit ? 'By node' : 'By node. A change needs the role admin.')}
      actions={edit}
    >
      {quotaMb ? (
        <Use appId={app.id} quotaMb={quotaMb} />
      ) : (
        <Empty title="No quota">An admin can limit the memory of this app on each node.</Empty>
      )}
    </Card>
  )
}

function Use({ appId, quotaMb }: { appId: string; quotaMb: number }) {
  const { nodes, nodeName } = useCluster()
  return (
    <Loaded query={useQuery(api('GET /fnd/v1/quota-use'))}>
      {({ items }) => (
        <Facts
          of={(nodes.data?.items ?? []).map(({ id, problem }) => {
            if (problem) return [nodeName(id), 'No response']
            const use = items.find(one => one.app_id === appId && one.node === id)
            return [
              nodeName(id),
              <QuotaMeter key={id} usedMb={use?.used_mb ?? 0} quotaMb={quotaMb} />,
            ]
          })}
        />
      )}
    </Loaded>
  )
}

function EditQuota({ app }: { app: WireApp }) {
  const text = useSignal(String(quotaOf(app) ?? ''))
  const mb = text.value.trim()
  const run = async (attempt: Attempt) => {
    const annotations = { [quotaAnnotation]: mb && Number(mb) }
    await attempt.change(
      'PUT /v2/apps/:app_id',
      { app_id: app.id, body: { annotations } },
      'stored',
    )
    return `${mb ? 'Set' : 'Removed'} the quota of ${app.name}`
  }
  return (
    <Action
      title={`Edit the memory quota of ${app.name}`}
      verb="Save"
      command={commands.setQuota(app.name, mb)}
      invalid={/^\d{0,9}$/.test(mb) ? undefined : 'The quota must be a whole number, or empty.'}
      run={run}
    >
      <Field
        label="Quota (MiB)"
        value={text}
        placeholder="No quota"
        inputMode="numeric"
        hint="It applies to each node, and counts the memory limit of every instance and process."
      />
    </Action>
  )
}
