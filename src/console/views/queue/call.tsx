import type { WireCall, WirePreview } from '../../../wire/calls.ts'
import { commands } from '../../lib/commands.ts'
import { duration, localTime, none } from '../../lib/format.ts'
import { href } from '../../lib/route.ts'
import { api } from '../../state/api.ts'
import { route } from '../../state/location.ts'
import { type Query, useQuery } from '../../state/query.ts'
import { can } from '../../state/session.ts'
import { Button, Facts, FnLink, HttpStatus, Notice, State, Time } from '../../ui/basics.tsx'
import { openDialog } from '../../ui/dialog.tsx'
import { Card, Empty, Loaded, View } from '../../ui/layout.tsx'
import { BodyText, ErrorText, LogCard, ResponseText } from '../../ui/message.tsx'
import { type Column, Table } from '../../ui/table.tsx'
import { CallButton, changesFor, Replay } from './actions.tsx'

export function CallView({ id }: { id: string }) {
  const query = useQuery(api('GET /fnd/v1/calls/:call_id', { call_id: id }), { everyMs: 2000 })
  const call = query.data
  // Bodies can be large, and change only when the call ends.
  const target =
    call && can('deploy') ? api('GET /fnd/v1/calls/:call_id/preview', { call_id: id }) : undefined
  const preview = useQuery(target, { everyMs: 600_000, keepsData: true, version: call?.ended_at })
  const { body, truncated, content_type: type = null } = preview.data?.request ?? {}
  const isEditable = call?.ended_at && !call.delivery_to && body !== undefined && !truncated
  const actions = call && can('deploy') && (
    <>
      {isEditable && (
        <Button onClick={() => openDialog(<Replay call={call} input={body} type={type} />)}>
          Edit input
        </Button>
      )}
      {changesFor(call.state).map(change => (
        <CallButton key={change} change={change} call={call} />
      ))}
    </>
  )
  return (
    <View
      title="Call"
      parent={{ title: 'Queue', href: href(['queue'], route.value.params) }}
      badge={call && <State of={call.state} />}
      command={commands.call('show', id)}
      actions={actions}
      needs={{ deploy: 'Cancelling, redriving or deleting a call' }}
    >
      <Loaded query={query}>
        {call => (
          <div class="stack">
            {call.queue_paused && <Notice tone="warn">It waits, since its queue is paused.</Notice>}
            <div class="columns split reverse">
              <Summary call={call} />
              <Attempts attempts={call.attempts} />
            </div>
            {can('deploy') ? (
              <Messages preview={preview} />
            ) : (
              <p class="muted">The input and the response need the role deploy.</p>
            )}
            <LogCard title="Log" lines={200} callId={id} />
          </div>
        )}
      </Loaded>
    </View>
  )
}

function Summary({ call }: { call: WireCall }) {
  const time = (at: string | null | undefined) =>
    at && (
      <div class="lines">
        <Time at={at} />
        <small>{localTime(at).slice(0, 19)}</small>
      </div>
    )
  return (
    <Card title="Summary">
      <Facts
        of={[
          ['Id', <code key="id">{call.call_id}</code>],
          ['Target', call.function ? <FnLink name={call.function} /> : call.fn_id],
          [
            'Key',
            call.key && (
              <a href={href(['queue'], { fn: call.function, key: call.key })}>
                <code>{call.key}</code>
              </a>
            ),
          ],
          ['Delivery to', call.delivery_to],
          ['Queued', time(call.created_at)],
          ['Due', time(call.not_before)],
          ['Running on', call.running?.node],
          ['Started', time(call.running?.since)],
          ['Finished', time(call.ended_at)],
          ['Expires', time(call.kept_until)],
        ]}
      />
    </Card>
  )
}

const columns: Column<WireCall['attempts'][number]>[] = [
  { title: 'Started', cell: one => localTime(one.started_at).slice(0, 19) },
  { title: 'Node', cell: one => one.node },
  {
    title: 'Took',
    kind: 'number',
    cell: one => duration(Date.parse(one.ended_at) - Date.parse(one.started_at)),
  },
  { title: 'Status', cell: one => (one.status ? <HttpStatus status={one.status} /> : none) },
  { title: 'Error', kind: 'wrap', cell: one => <ErrorText {...one} /> },
]

function Attempts({ attempts }: { attempts: WireCall['attempts'] }) {
  return (
    <Card title="Attempts">
      <Table
        rows={attempts}
        keyOf={one => attempts.indexOf(one)}
        columns={columns}
        empty={<Empty title="No attempt has ended" />}
      />
    </Card>
  )
}

function Messages({ preview }: { preview: Query<WirePreview> }) {
  const { request, response } = preview.data ?? {}
  const path = request?.url?.replace(/^\w+:\/\/[^/]*/, '')
  return (
    <div class="columns">
      <Card title="Input" note={path ? `${request?.method} ${path}` : request?.content_type}>
        <Loaded query={preview}>{data => <BodyText of={data.request} />}</Loaded>
      </Card>
      <Card title="Response" actions={response && <HttpStatus status={response.status} />}>
        <Loaded query={preview}>
          {() => (response ? <ResponseText of={response} /> : <Empty title="No response" />)}
        </Loaded>
      </Card>
    </div>
  )
}
