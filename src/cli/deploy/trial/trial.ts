/** Sends the requests for trial starts, and repeats them on Node for a service that needs it. */

import { CliError } from '../../../base/cli-error.ts'
import type { StartFailure } from '../../../base/errors.ts'
import { tryParseJson } from '../../../base/json-text.ts'
import { fieldsOf } from '../../../base/shape.ts'
import type { BundleContent } from '../../../bundler/bundle.ts'
import { functionSettings } from '../../../model/function-settings.ts'
import { isStartFailure } from '../../../model/start-failure.ts'
import { fnFieldsFrom } from '../../function-options.ts'
import { RolloutFailure } from '../../rollout-failure.ts'
import type { Session } from '../../session.ts'
import { annotationsOf, digestKey } from '../plan/conflicts.ts'
import type { Code, FnDeployOptions } from '../types.ts'
import {
  functionFailure,
  rootWarning,
  serviceFailure,
  storedText,
  withMisfits,
} from './start-failure.ts'

export const runtimeKey = 'fnd.io/runtime'

export interface Candidate {
  readonly content?: BundleContent | undefined
  /** The function's annotations in the request. A switch to Node is recorded here. */
  readonly annotations: Record<string, unknown>
}

export interface TrialRequest<Sent extends Response> {
  /** Called for each attempt. */
  readonly send: () => Promise<Sent>
  /** Finds the code that an error is about, and what to call it. */
  readonly blame: (message: string) => (Candidate & { readonly subject: string }) | undefined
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
    const blamed = request.blame(error.message)
    if (blamed === undefined) throw error
    const { subject, annotations, content } = blamed
    const failure = failureIn(text)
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
    const [blamed, node] = [blame(`function ${fn}: `), failure?.node_version]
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

/**
 * Runs the trial start, and throws if the first call would fail to start. Returns whether the
 * code has its own routes, the runtime to set, and whether the deploy must check the start. Older
 * servers have no trial starts.
 */
export async function tryStart(
  session: Pick<Session, 'client' | 'terminal'>,
  code: Code,
  options: FnDeployOptions,
): Promise<{ isApp?: boolean; runtime?: string; isPostponed?: boolean }> {
  using _ = session.terminal.interrupts.explain(() => 'nothing was deployed')
  const { content } = code
  const { annotations, send } = trialOf(session, code, options)
  const isService = content === undefined || content.manifest.kind === 'service'
  const subject = isService ? 'the service' : 'the code'
  const blame = () => ({ subject, content, annotations })
  const response = await sendTrial(session, { send, blame })
  if (response.status === 404) return {}
  if (!response.ok) throw await session.client.failure(response)
  const { is_app: isApp = false, status = 0, node, skipped, is_postponed } = await response.json()
  if (is_postponed) return { isApp, isPostponed: true }
  if (skipped !== undefined) session.terminal.note(`skipped the trial start: ${skipped}`)
  // Frameworks catch what the runtime lacks, and respond with 500.
  if (status >= 500 && node !== undefined && mayUseNode(blame())) {
    const second = await send({ [runtimeKey]: 'node' })
    const onNode = second.ok ? await second.json() : undefined
    if (onNode !== undefined && onNode.skipped === undefined && (onNode.status ?? 0) < 500) {
      session.terminal.note(`${subject} responds with ${status} on the embedded runtime`)
      session.terminal.note(switchNote(subject, node))
      return { isApp, runtime: 'node' }
    }
  }
  if (status >= 500) {
    session.terminal.note(rootWarning(subject, status))
    if (session.client.deploy !== undefined) session.client.deploy.hasRootWarning = true
  }
  return { isApp, ...(annotations[runtimeKey] === 'node' && { runtime: 'node' }) }
}

/** Has the server find out what an image is. Throws if it is a service that does not start. */
export async function detectMode(
  session: Pick<Session, 'client' | 'terminal'>,
  code: Code,
  options: FnDeployOptions,
): Promise<{ isService: boolean; isPostponed?: boolean | undefined }> {
  const { client, terminal } = session
  // Older servers run images only as functions.
  const { hasCommandVersion } = await import('../old-servers/features.ts')
  if (!(await hasCommandVersion(client, functionSettings.service.commands.since)))
    return { isService: false }
  using _ = terminal.interrupts.explain(() => 'nothing was deployed')
  const response = await trialOf(session, code, options, 'true').send()
  if (response.ok) {
    const {
      is_service: isService = false,
      warning,
      status = 0,
      is_postponed,
    } = await response.json()
    if (warning !== undefined) terminal.note(`warning: ${warning}`)
    if (status >= 500) terminal.note(rootWarning('the service', status))
    return { isService, isPostponed: is_postponed }
  }
  const text = await response.text()
  const error = await client.failure(new Response(text, response))
  const failure = failureIn(text)
  if (failure === undefined) throw error
  throw serviceFailure('the service', { failure, omitted: [], code: error.code })
}

/** `send` uses the `annotations` as they are at that time. */
function trialOf(
  { client }: Pick<Session, 'client'>,
  { image, digest, content }: Code,
  options: FnDeployOptions,
  detect?: 'true',
) {
  const fields = fnFieldsFrom(options)
  const pin = content === undefined && { [digestKey]: digest ?? '' }
  const annotations: Record<string, unknown> = { ...pin, ...annotationsOf(fields) }
  const names = (options.host || []).map(host => host.toLowerCase().replace(/\/.*/s, ''))
  const query = {
    app: options.app,
    ...(detect && { detect }),
    ...(names.length > 0 && { host: names.join() }),
  }
  const send = (more = {}) => {
    const body = { name: options.name, image, ...fields, annotations: { ...annotations, ...more } }
    return client.open('POST /fnd/v1/trials', { query, body })
  }
  return { annotations, send }
}

export function switchNote(subject: string, node = ''): string {
  return `${subject} runs on Node ${node}; pass --runtime embedded to switch back`
}

function failureIn(text: string): StartFailure | undefined {
  // The text may be a proxy's error page.
  const { failure } = fieldsOf(tryParseJson(text))
  return isStartFailure(failure) ? failure : undefined
}

/** The user has chosen no runtime, and the service is in JavaScript. */
export function mayUseNode({ content, annotations }: Candidate): boolean {
  if (annotations[runtimeKey] || content?.manifest.kind !== 'service') return false
  const { cwd, processes } = content.manifest
  const manifest = cwd === undefined ? 'package.json' : `${cwd}/package.json`
  return (
    /\bnode\b/.test(Object.values(processes).join()) ||
    content.files.some(file => file.path === manifest)
  )
}
