/** Lambda's events from sources other than HTTP: a direct invocation, EventBridge and SQS. */
import { builtins } from '#builtins'
import { strictTextOf } from '../../base/text.ts'
import type { Call } from '../call.ts'
import { inputFrom } from '../forms/input.ts'
import { readWholeBody } from '../forms/whole-body.ts'
import { documentIn, payloadFrom, type QueuedCall } from '../queued.ts'

type Env = Readonly<Record<string, string>>

export function arnOf(service: string, resource: string): string {
  return `arn:aws:${service}:local:0:${resource}`
}

/** A schedule's body replaces the event, as the constant input of an EventBridge rule does. */
export async function directEventOf(call: Call, queued?: QueuedCall): Promise<unknown> {
  const isJson = /[/+]json/i.test(call.request.headers.get('content-type') ?? '')
  const payload = await (queued?.schedule ? inputFrom : payloadFrom)(call)
  const isEmpty =
    payload === undefined ||
    (payload === '' && !isJson) ||
    (payload instanceof Uint8Array && payload.length === 0)
  if (!isEmpty) return payload
  if (queued?.schedule === undefined) return {}
  return {
    version: '0',
    id: queued.id,
    'detail-type': 'Scheduled Event',
    source: 'aws.events',
    account: '0',
    time: new Date(queued.schedule.atMs).toISOString().replace(/\.\d+/, ''),
    region: 'local',
    resources: [arnOf('events', `rule/${queued.schedule.name}`)],
    detail: {},
  }
}

/** Whether queued calls reach the handler as SQS messages. Throws for an invalid setting. */
export function takesSqs(source: string, { FND_LAMBDA_EVENT: given }: Env): boolean {
  if (given === 'sqs' || given === 'payload') return given === 'sqs'
  if (given) throw new TypeError(`FND_LAMBDA_EVENT must be sqs or payload, not "${given}"`)
  return readsOnlyRecords(source)
}

/** A handler that reads only `Records` needs no other event. `code` is as the runtime prints it. */
function readsOnlyRecords(code: string): boolean {
  const [head, first = ''] = /^[^(]*\((\{[^}]*\}|\w+)/.exec(code) ?? []
  if (head === undefined) return false
  const onlyRecords = String.raw`\{ Records(?:: \w+)?(?: = \[\])? \}`
  if (first.startsWith('{')) return new RegExp(onlyRecords).test(first)
  const event = String.raw`(?<![\w$]|\w\.)${first}\b`
  const reads = new RegExp(
    String.raw`${event}\??\.Records\b|${onlyRecords} = ${event}|\bprocessPartialResponse\w*\)?\(${event}`,
    'g',
  )
  const body = code.slice(head.length).replace(/^\s*(?:console|logger)\.\w+\(.*\);$/gm, '')
  const rest = body.replace(reads, '')
  return rest !== body && !new RegExp(event).test(rest)
}

/** A payload that has `Records` already is the event. Undefined if the body is not text. */
export async function sqsEventOf(
  { request, traceContext }: Call,
  { id, attempt, acceptedMs, isHttp }: QueuedCall,
  env: Env,
): Promise<object | undefined> {
  const bytes = new Uint8Array(await readWholeBody(request))
  const body = strictTextOf(bytes, request.headers.get('content-type') ?? '')
  if (body === undefined) return undefined
  const own = isHttp ? undefined : documentIn(body)
  if (own !== undefined && 'Records' in own) return own
  const record = {
    messageId: id,
    receiptHandle: `${id}.${attempt}`,
    body,
    attributes: {
      ApproximateReceiveCount: String(attempt),
      SentTimestamp: String(acceptedMs),
      SenderId: 'fnd',
      ApproximateFirstReceiveTimestamp: String(acceptedMs),
    },
    messageAttributes: Object.fromEntries(
      Object.entries(traceContext ?? {}).map(([name, stringValue]) => [
        name,
        { stringValue, stringListValues: [], binaryListValues: [], dataType: 'String' },
      ]),
    ),
    md5OfBody: builtins.md5Hex(body),
    eventSource: 'aws:sqs',
    eventSourceARN: arnOf('sqs', env.FN_FN_NAME ?? ''),
    awsRegion: 'local',
  }
  return { Records: [record] }
}

/** Whether a handler's result is a partial batch response that names a failed message. */
export function reportsFailure(result: unknown): boolean {
  return Object(result).batchItemFailures?.length > 0
}
