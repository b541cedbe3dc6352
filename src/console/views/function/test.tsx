import { signal } from '@preact/signals'
import type { WireTestResponse } from '../../../wire/exec.ts'
import type { WireFnMatch } from '../../../wire/functions.ts'
import type { WireTrigger } from '../../../wire/objects.ts'
import { commands, type TestRequest } from '../../lib/commands.ts'
import { duration } from '../../lib/format.ts'
import { href } from '../../lib/route.ts'
import { misfitOf, offeredMethods } from '../../lib/test-request.ts'
import { ApiError, api, errorOf, request } from '../../state/api.ts'
import type { Query } from '../../state/query.ts'
import { identity } from '../../state/session.ts'
import { Button, Command, HttpStatus, Notice } from '../../ui/basics.tsx'
import { Field } from '../../ui/fields.tsx'
import { Card, Empty, Loaded } from '../../ui/layout.tsx'
import { LogCard, ResponseText } from '../../ui/message.tsx'

const phases: Record<string, string> = { queue: 'Wait', start: 'Start', run: 'Run', way: 'Network' }

/** The time that a call may wait for an instance, besides its own timeout. */
const startMsMax = 120_000

async function sendTest(fn: WireFnMatch, { headers: lines, ...rest }: TestRequest) {
  const headers = new Headers()
  for (const line of lines) {
    const [, name = '', value = ''] = /^([^:]+):(.*)$/.exec(line) ?? []
    try {
      headers.append(name, value)
    } catch {
      throw new ApiError(400, 'invalid-field', `"${line}" is not a header. Write Name: value.`)
    }
  }
  const body = { ...rest, headers: Object.fromEntries(headers) }
  const target = api('POST /fnd/v1/fns/:fn_id/test', { fn_id: fn.fn_id, body })
  return request(target, fn.timeout * 1000 + startMsMax)
}

function newDraft(fn: WireFnMatch, triggers: readonly WireTrigger[]) {
  return {
    fnId: fn.fn_id,
    author: identity.peek(),
    method: signal(offeredMethods(triggers)[0] ?? 'GET'),
    path: signal(triggers[0]?.source.replace(/\*$/, '') ?? '/'),
    headers: signal(''),
    body: signal(''),
    result: signal<Query<WireTestResponse> | undefined>(undefined),
  }
}

/** The last request outlives its view. It may hold credentials, so it stays out of the URL. */
let draft: ReturnType<typeof newDraft> | undefined

export function Test({ fn, triggers }: { fn: WireFnMatch; triggers: readonly WireTrigger[] }) {
  if (draft?.fnId !== fn.fn_id || draft.author !== identity.peek()) draft = newDraft(fn, triggers)
  const { method, path, headers, body, result } = draft
  const test = {
    method: method.value,
    path: path.value,
    headers: headers.value.split('\n').flatMap(line => line.trim() || []),
    body: body.value,
  }
  const { data, error } = result.value ?? {}
  const isBusy = result.value !== undefined && !data && !error
  const misfit = misfitOf(triggers, test.method, test.path)
  const submit = async (event: Event) => {
    event.preventDefault()
    if (isBusy || misfit) return
    result.value = {}
    result.value = await sendTest(fn, test).then(
      data => ({ data }),
      cause => ({ error: errorOf(cause) }),
    )
  }
  const methods = [...offeredMethods(triggers), method.value]
  const options = Object.fromEntries(methods.map(one => [one, one]))
  return (
    <div class="columns">
      <Card title="Request" note="A real call, with its effects">
        <form class="form" onSubmit={event => void submit(event)}>
          <div class="request-line">
            <Field label="Method" value={method} options={options} />
            <Field label="Path" value={path} required />
          </div>
          <Field label="Headers" value={headers} rows={2} placeholder="Name: value" />
          <Field label="Body" value={body} rows={7} />
          <Command text={commands.test(fn.function, test)} />
          {misfit && <Notice tone="warn">{misfit}</Notice>}
          {error && <Notice tone="bad">{error.message}</Notice>}
          <Button kind="primary" icon="play" disabled={Boolean(misfit)}>
            {isBusy ? 'Sending…' : 'Send'}
          </Button>
        </form>
      </Card>
      <div class="stack">
        <Card title="Response" actions={data && <HttpStatus status={data.status} />}>
          {data || isBusy ? (
            <Loaded query={{ data }}>{response => <Result response={response} />}</Loaded>
          ) : (
            <Empty icon="play" title="No response yet">
              Send a request to see its response, timing and log.
            </Empty>
          )}
        </Card>
        {data?.call_id && <LogCard title="Log" lines={200} callId={data.call_id} />}
      </div>
    </div>
  )
}

function Result({ response }: { response: WireTestResponse }) {
  const header = (name: string) => response.headers.find(([own]) => own === name)?.[1] ?? ''
  const timing = [...header('server-timing').matchAll(/\b(queue|start|run|way);dur=([\d.]+)/g)]
  const figures = [
    ['Total', duration(response.duration_ms)],
    ...timing.map(([, name = '', ms]) => [phases[name], duration(Number(ms))]),
    ...(response.route ? [['Node', response.route.split(';')[0]]] : []),
  ]
  return (
    <>
      <dl class="figures">
        {figures.map(([name, value], at) => (
          <div key={at}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
      </dl>
      <ResponseText of={response} />
      {header('location').includes(`/calls/${response.call_id}.`) && (
        <p class="aside">
          <a href={href(['queue', response.call_id ?? ''])}>Open the queued call</a>
        </p>
      )}
    </>
  )
}
