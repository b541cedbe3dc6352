/** Bodies and output of calls. Whatever their type, they are shown as text. */

import { useMemo } from 'preact/hooks'
import { explainCallError } from '../../base/format.ts'
import { originText } from '../../model/logs/log-origin.ts'
import type { WireBody, WireFnResponse } from '../../wire/exec.ts'
import type { WireLogLine } from '../../wire/logs.ts'
import type { Cause } from '../lib/failures.ts'
import { bytes, indentJson, localTime, shortened } from '../lib/format.ts'
import { readLines, segmentsOf } from '../lib/log-lines.ts'
import { href } from '../lib/route.ts'
import { api } from '../state/api.ts'
import { useCluster } from '../state/cluster.ts'
import { useQuery } from '../state/query.ts'
import { type Children, Facts } from './basics.tsx'
import { Card, Empty, Loaded } from './layout.tsx'

const shownMax = 100_000

function Code({ children }: Children) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it.
    <pre class="code" tabIndex={0}>
      {children}
    </pre>
  )
}

export function BodyText({ of: { body, body_base64: base64 = '', truncated } }: { of: WireBody }) {
  const text = useMemo(() => indentJson(body?.slice(0, shownMax) ?? ''), [body])
  if (body === undefined) {
    const size = bytes(Math.floor(base64.replaceAll('=', '').length * 0.75))
    return <Empty title="Binary data">{truncated ? `More than ${size}` : size}</Empty>
  }
  return (
    <>
      {body === '' ? <Empty title="Empty body" /> : <Code>{text}</Code>}
      {(truncated || body.length > shownMax) && <p class="aside">Only the beginning is shown.</p>}
    </>
  )
}

export function ResponseText({ of }: { of: WireFnResponse }) {
  return (
    <>
      <BodyText of={of} />
      <details>
        <summary>Headers</summary>
        <Facts of={of.headers.map(([name = '', value]) => [name, value])} />
      </details>
    </>
  )
}

export function LogText({ text, search }: { text: string; search?: string | undefined }) {
  return segmentsOf(text, search).map(({ text, color, isMatch }, at) =>
    isMatch ? (
      <mark key={at}>{text}</mark>
    ) : (
      <span key={at} class={color}>
        {text}
      </span>
    ),
  )
}

export function ErrorText({ error, exception }: Cause) {
  if (!exception) return <>{error && explainCallError(error)}</>
  return (
    <div class="lines">
      <code class="failed">
        <LogText text={exception} />
      </code>
      {error && <small>{error}</small>}
    </div>
  )
}

async function read({ body }: Response): Promise<WireLogLine[]> {
  return body === null ? [] : (await Array.fromAsync(readLines(body))).flat()
}

type LogCardProps = { title: string; lines: number } & (
  | { callId: string }
  | { fnId: string; name: string }
)

export function LogCard(props: LogCardProps) {
  const [filter, params] =
    'callId' in props
      ? [{ call_id: props.callId }, { call: props.callId }]
      : [{ fn_id: props.fnId }, { fn: props.name }]
  const query = useQuery(api('GET /fnd/v1/logs', { query: { ...filter, lines: props.lines } }), {
    read,
    everyMs: 3000,
  })
  const { streamClassOf } = useCluster()
  const originWidth = Math.max(0, ...(query.data ?? []).map(line => originText(line).length))
  const headOf = (line: WireLogLine) =>
    `${localTime(line.time).slice(11)} ${originText(line).padEnd(originWidth)}`
  const isCut = query.data?.length === props.lines
  return (
    <Card
      title={props.title}
      note={isCut && `Last ${props.lines} lines`}
      actions={<a href={href(['logs'], params)}>Open in Logs</a>}
    >
      <Loaded query={query}>
        {lines =>
          lines.length === 0 ? (
            <Empty title="No output" />
          ) : (
            <Code>
              {lines.map((line, at) => (
                <span key={line.cursor ?? at} class={`output ${streamClassOf(line)}`}>
                  <span class="muted">{headOf(line)}</span>
                  <span>
                    <LogText text={shortened(line.text, 2000)} />
                  </span>
                </span>
              ))}
            </Code>
          )
        }
      </Loaded>
    </Card>
  )
}
