/** The actions on one call, on all that match, and on a function's queue. */

import { useSignal } from '@preact/signals'
import type { WireCall } from '../../../wire/calls.ts'
import { type CallFilter, commands } from '../../lib/commands.ts'
import { counted, isBrokenJson } from '../../lib/format.ts'
import { href, type Params } from '../../lib/route.ts'
import { api, errorOf } from '../../state/api.ts'
import type { Attempt } from '../../state/attempt.ts'
import { route } from '../../state/location.ts'
import { useQuery } from '../../state/query.ts'
import { identity } from '../../state/session.ts'
import { Button, Notice } from '../../ui/basics.tsx'
import { Action, ask, openDialog } from '../../ui/dialog.tsx'
import { Field } from '../../ui/fields.tsx'

const changes = {
  redrive: {
    verb: 'Redrive',
    done: 'Queued again',
    effect: 'The call runs again with the same input, so its effects may be repeated.',
  },
  cancel: {
    verb: 'Cancel',
    done: 'Cancelled',
    effect: 'Running attempts are aborted, and no more start. A cancelled call can be redriven.',
  },
  drop: {
    verb: 'Delete',
    done: 'Deleted',
    effect: 'Input, attempts and response are deleted for good. No redrive is possible then.',
  },
} as const

export type Change = keyof typeof changes

export function changesFor(state: string): Change[] {
  if (['waiting', 'delayed', 'running', 'unfinished'].includes(state)) return ['cancel']
  return ['done', 'failed', 'cancelled'].includes(state) ? ['drop', 'redrive'] : []
}

export function CallButton({ change, call }: { change: Change; call: WireCall }) {
  const { verb, done, effect } = changes[change]
  const id = call.call_id
  const onClick = () =>
    ask({
      title: `${verb} this call of ${call.function ?? call.fn_id}?`,
      verb: `${verb} call`,
      text: effect,
      isDestructive: change !== 'redrive',
      command: commands.call(change, id),
      async run(attempt) {
        if (change === 'cancel')
          await attempt.change('DELETE /fnd/v1/calls/:call_id', { call_id: id })
        else await attempt.change(`POST /fnd/v1/calls/:call_id/${change}`, { call_id: id })
        if (change === 'drop') location.hash = href(['queue'], route.value.params)
        return `${done}: 1 call`
      },
    })
  return (
    <Button kind={change === 'redrive' ? 'primary' : undefined} onClick={onClick}>
      {verb}
    </Button>
  )
}

interface BulkProps {
  change: Change
  filter: CallFilter
  /** The filter as the API takes it. */
  params: Params
  /** The number of matches, where the server keeps one. */
  total: number | undefined
}

function Bulk({ change, filter, params, total }: BulkProps) {
  const { verb, done, effect } = changes[change]
  const key = filter.key ? ` with the key ${filter.key}` : ''
  const own = identity.value?.app
  const owner = filter.fn ?? (own ? `the app ${own}` : 'all apps')
  const target = api('GET /fnd/v1/matching-calls', { query: params })
  // The server reads every call to count them.
  const matches = useQuery(total === undefined ? target : undefined, { everyMs: 30_000 })
  const found = total ?? matches.data?.count
  const run = async (attempt: Attempt): Promise<string> => {
    const { count, skipped } = await attempt.change(`POST /fnd/v1/matching-calls/${change}`, {
      query: params,
    })
    const left = skipped ? `. Left ${counted(skipped, 'call')} of deleted functions` : ''
    return `${done}: ${counted(count, 'call')}${left}`
  }
  return (
    <Action
      title={`${verb} all ${filter.state} calls of ${owner}${key}?`}
      verb={`${verb} all`}
      isDestructive
      isLoading={found === undefined && !matches.error}
      command={commands.changeCalls(change, filter)}
      run={run}
    >
      <p>
        This applies to every call that matches
        {found !== undefined && (
          <>
            , which is now <strong>{counted(found, 'call')}</strong>
          </>
        )}
        . {effect}
      </p>
    </Action>
  )
}

export function BulkButton(props: BulkProps) {
  const { verb } = changes[props.change]
  return <Button onClick={() => openDialog(<Bulk {...props} />)}>{verb} all</Button>
}

export function PauseButton(props: { fnId: string; name: string; isPaused: boolean }) {
  const { fnId, name, isPaused } = props
  const verb = isPaused ? 'Resume' : 'Pause'
  const onClick = () =>
    ask({
      title: `${verb} the queue of ${name}?`,
      verb,
      text: isPaused
        ? 'Its waiting calls start again.'
        : 'No queued call starts until you resume it. Running ones finish, and new ones wait.',
      command: commands.queue(isPaused ? 'resume' : 'pause', name),
      async run(attempt) {
        const annotations = { 'fnd.io/paused': isPaused ? '' : true }
        await attempt.change('PUT /v2/fns/:fn_id', { fn_id: fnId, body: { annotations } })
        return `${verb}d the queue of ${name}`
      },
    })
  return (
    <Button label={`${verb} the queue of ${name}`} onClick={onClick}>
      {verb}
    </Button>
  )
}

export function Replay({
  call,
  input,
  type,
}: {
  call: WireCall
  input: string
  type: string | null
}) {
  const id = call.call_id
  const body = useSignal(input)
  const drops = useSignal(false)
  const run = async (attempt: Attempt) => {
    const copy = await attempt.change('POST /fnd/v1/calls/:call_id/replay', {
      call_id: id,
      body: body.value,
    })
    let message = 'Queued a new call with the edited input'
    if (drops.value) {
      // The copy is queued, so the dialog must not invite a second one.
      await attempt.change('POST /fnd/v1/calls/:call_id/drop', { call_id: id }).catch(cause => {
        message += `, but the original was not deleted: ${errorOf(cause).message}`
      })
    } else message += `. The original stays ${call.state}`
    location.hash = href(['queue', copy.call_id], route.value.params)
    return message
  }
  const drop = drops.value ? ` && ${commands.call('drop', id)}` : ''
  return (
    <Action
      title="Redrive with edited input"
      verb="Queue new call"
      command={commands.replay(id, body.value) + drop}
      run={run}
    >
      <p>This queues a new call with the same method, path, headers and key.</p>
      <Field label="Input" value={body} rows={8} />
      {isBrokenJson(type, body.value) && (
        <Notice tone="warn">This is not valid JSON, but it is sent as {type}.</Notice>
      )}
      <div class="field">
        <label class="check">
          <input
            type="checkbox"
            aria-describedby="original-hint"
            checked={drops.value}
            onChange={event => {
              drops.value = event.currentTarget.checked
            }}
          />
          Delete the original call{call.state !== 'done' && ' (recommended)'}
        </label>
        <small id="original-hint">
          {drops.value
            ? changes.drop.effect
            : `Otherwise it stays ${call.state}, and someone may redrive it and repeat the work.`}
        </small>
      </div>
    </Action>
  )
}
