/** Sends the requests for trial starts, and repeats them on Node for a service that needs it. */

import { CliError } from '../../../base/cli-error.ts'
import type { StartFailure } from '../../../base/errors.ts'
import { tryParseJson } from '../../../base/parse/json-text.ts'
import { fieldsOf } from '../../../base/shape.ts'
import { commandsSetting, ownCommandOnly } from '../../../model/images/service.ts'
import { isStartFailure } from '../../../model/services/start-failure.ts'
import { fnFieldsFrom } from '../../flags/function-options.ts'
import { RolloutFailure } from '../../rollout-failure.ts'
import type { Session } from '../../session.ts'
import {
  functionFailure,
  rootWarning,
  serviceFailure,
  storedText,
  withMisfits,
} from '../commit/start-failure.ts'
import type { NamedOptions, UploadedFn } from '../types.ts'
import { hasImageServices } from './features.ts'
import { fnNamedIn } from './messages.ts'

export const runtimeKey = 'fnd.io/runtime'

export interface Candidate extends UploadedFn {
  /** What messages call it. */
  readonly subject: string
}

export interface TrialRequest<Sent extends Response> {
  /** Called for each attempt. */
  readonly send: () => Promise<Sent>
  /** Finds the code that failed. Without any, the server's error is shown as it is. */
  readonly blame: (fn: string | undefined, failure?: StartFailure) => Candidate | undefined
}

/** Throws `CliError` if code does not start or the server fails. Returns any other response. */
export async function sendTrial<Sent extends Response>(
  { client, terminal }: Pick<Session, 'client' | 'terminal'>,
  request: TrialRequest<Sent>,
): Promise<Sent> {
  const onEmbedded = new Map<string, StartFailure>()
  for (;;) {
    const response = await sendAndSwitch(terminal, request)
    if (response.status < 500) {
      for (const [subject, { node }] of response.ok ? onEmbedded : []) {
        terminal.note(switchNote(subject, node))
      }
      return response
    }
    const text = await response.text()
    const error = await client.failure(new Response(text, response))
    // The text may be a proxy's error page.
    const body = fieldsOf(tryParseJson(text))
    const failure = isStartFailure(body.failure) ? body.failure : undefined
    const fn = typeof body.fn === 'string' ? body.fn : fnNamedIn(error.message)
    const blamed = request.blame(fn, failure)
    if (blamed === undefined) throw error
    const { subject, annotations, content } = blamed
    const explained = (cause: CliError) => withMisfits(cause, content?.misfits ?? [])
    const isStored = response.headers.has('fnd-changed-fns')
    if (failure === undefined)
      throw isStored
        ? new CliError('failed', `${error.message}\n${storedText}`, { cause: error })
        : explained(functionFailure(subject, error))
    const first = onEmbedded.get(subject)
    if (failure.node === undefined || !mayUseNode(blamed)) {
      const attempts = first === undefined ? { failure } : { failure: first, onNode: failure }
      const omitted = content?.omitted ?? []
      throw explained(serviceFailure(subject, { ...attempts, isStored, omitted, code: error.code }))
    }
    terminal.note(tryingNote(subject, failure.node))
    onEmbedded.set(subject, failure)
    annotations[runtimeKey] = 'node'
  }
}

/**
 * A later version of a service that holds state first starts in its rollout, which then stands for
 * the trial. If Node does not help, the setting is removed again, at the price of a third start.
 */
async function sendAndSwitch<Sent extends Response>(
  terminal: Session['terminal'],
  { send, blame }: TrialRequest<Sent>,
): Promise<Sent> {
  const first = await send().catch(asRolloutFailure)
  if (!(first instanceof RolloutFailure)) return first
  const switched = first.failed.flatMap(({ fn, failure }) => {
    const [blamed, node] = [blame(fn), failure?.node_version]
    return blamed && node && mayUseNode(blamed) ? [{ ...blamed, node }] : []
  })
  if (switched.length < first.failed.length) throw first
  for (const { subject, node, annotations } of switched) {
    terminal.note(tryingNote(subject, node))
    annotations[runtimeKey] = 'node'
  }
  const onNode = await send().catch(asRolloutFailure)
  if (!(onNode instanceof RolloutFailure)) {
    for (const { subject, node } of onNode.ok ? switched : [])
      terminal.note(switchNote(subject, node))
    return onNode
  }
  terminal.note('Node does not help; going back to the embedded runtime')
  for (const { annotations } of switched) annotations[runtimeKey] = ''
  return send()
}

function asRolloutFailure(error: unknown): RolloutFailure {
  if (error instanceof RolloutFailure) return error
  throw error
}

function tryingNote(subject: string, node: string): string {
  return `${subject} does not start on the embedded runtime; trying Node ${node}`
}

export interface Trial {
  /** Whether the code has its own routes. */
  readonly isApp?: boolean
  /** Whether the deploy must check the start instead. */
  readonly isPostponed?: boolean
}

/**
 * Throws if the first call would fail to start. The annotations get the runtime that the code
 * needs, and the command of an image that turns out to be a web service.
 */
export async function tryStart(
  session: Session,
  fn: UploadedFn,
  options: NamedOptions,
): Promise<Trial> {
  const { client, terminal } = session
  const isUnknown = fn.imageMode === 'detect'
  if (isUnknown && !(await hasImageServices(client))) return {}
  using _ = terminal.interrupts.explain(() => 'nothing was deployed')
  const subject = !fn.content || fn.content.manifest.kind === 'service' ? 'the service' : 'the code'
  const response = await sendTrial(session, {
    send: () => openTrial(session, fn, options),
    blame: (_name, failure) => (isUnknown && !failure ? undefined : { ...fn, subject }),
  })
  // Older servers have no trial starts.
  if (response.status === 404 && !isUnknown) return {}
  if (!response.ok) throw await client.failure(response)
  const { status = 0, node, skipped, warning, ...found } = await response.json()
  const isApp = (isUnknown ? found.is_service : found.is_app) === true
  if (found.is_service) fn.annotations[commandsSetting] = ownCommandOnly
  if (warning !== undefined) terminal.note(`warning: ${warning}`)
  if (found.is_postponed) return { isApp, isPostponed: true }
  if (skipped !== undefined) terminal.note(`skipped the trial start: ${skipped}`)
  if (status < 500) return { isApp }
  // Frameworks catch what the runtime lacks, and respond with 500.
  if (node !== undefined && mayUseNode(fn) && (await respondsOnNode(session, fn, options))) {
    terminal.note(`${subject} responds with ${status} on the embedded runtime`)
    terminal.note(switchNote(subject, node))
    fn.annotations[runtimeKey] = 'node'
  } else {
    terminal.note(rootWarning(subject, status))
    if (client.deploy !== undefined) client.deploy.hasRootWarning = true
  }
  return { isApp }
}

async function respondsOnNode(session: Session, fn: UploadedFn, options: NamedOptions) {
  const annotations = { ...fn.annotations, [runtimeKey]: 'node' }
  const response = await openTrial(session, { ...fn, annotations }, options)
  const trial = response.ok ? await response.json() : undefined
  return trial !== undefined && trial.skipped === undefined && (trial.status ?? 0) < 500
}

function openTrial({ client }: Session, fn: UploadedFn, options: NamedOptions) {
  const { name, image, annotations } = fn
  const hosts = (options.host || []).map(host => host.toLowerCase().replace(/\/.*/s, ''))
  const query = {
    app: options.app,
    ...(fn.imageMode === 'detect' && { detect: 'true' }),
    ...(hosts.length > 0 && { host: hosts.join() }),
  }
  const body = { name, image, ...fnFieldsFrom(options), annotations }
  return client.open('POST /fnd/v1/trials', { query, body })
}

export function switchNote(subject: string, node = ''): string {
  return `${subject} runs on Node ${node}; pass --runtime embedded to switch back`
}

/** The user has chosen no runtime, and the service is in JavaScript. */
export function mayUseNode({ content, annotations }: UploadedFn): boolean {
  if (annotations[runtimeKey] || content?.manifest.kind !== 'service') return false
  const { cwd, processes } = content.manifest
  const manifest = cwd === undefined ? 'package.json' : `${cwd}/package.json`
  return (
    /\bnode\b/.test(Object.values(processes).join()) ||
    content.files.some(file => file.path === manifest)
  )
}
