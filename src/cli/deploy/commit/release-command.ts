/** Has the server run a Procfile's `release` command or a job. */

import { CliError } from '../../../base/cli-error.ts'
import { commandsSetting } from '../../../model/images/service.ts'
import type { ReleaseEvent } from '../../../wire/deploys.ts'
import { sendChange } from '../../changes.ts'
import { followRollouts } from '../../outcome/rollouts.ts'
import { printable } from '../../output/terminal-text.ts'
import type { Session } from '../../session.ts'
import type { DeployRequest, UploadedFn } from '../types.ts'

const presumedJobNoteMs = 30_000

export function hasReleaseCommand({ content, annotations }: UploadedFn): boolean {
  if (Object(annotations[commandsSetting]).release !== undefined) return true
  return content?.manifest.kind === 'service' && content.manifest.processes.release !== undefined
}

/**
 * Runs `deploy` only if the commands succeed. The response stays open until then, because that is
 * what makes other deploys wait on a server without deploy locks.
 */
export async function afterReleaseCommands<T>(
  session: Session,
  request: DeployRequest,
  deploy: () => Promise<T>,
): Promise<T> {
  const { client, terminal } = session
  const { body, fns } = request
  const app = body.name
  if (body.dry_run || !fns.some(hasReleaseCommand)) return deploy()
  const connection = new AbortController()
  using _ = { [Symbol.dispose]: () => connection.abort() }
  let hasRun = false
  using _phase = terminal.interrupts.explain(() =>
    hasRun
      ? `${app} was not deployed, but its release command goes on; stop it with: fnd abort ${app}`
      : `${app} was not deployed`,
  )
  const { response, rollouts } = await openRelease(session, request, connection.signal)
  if (!response.ok || response.body === null) throw await client.failure(response)
  // The server may first have enabled Redis, or added a volume.
  await followRollouts(session, rollouts)
  const end = await showEvents(session, app, response.lines(), ({ fn, command }) => {
    terminal.note(printable(`release of ${fn}: ${command}`))
    hasRun = true
  })
  if (end?.event !== 'done') throw failureOf(request, end)
  try {
    return await deploy()
  } catch (error) {
    if (hasRun) terminal.note('the release command has run, and its effects stay')
    throw error
  }
}

interface JobRun {
  readonly name: string
  /** The names of the jobs that are running already, or `''`. */
  readonly beside: string
  readonly signal: AbortSignal
}

/** Runs a job that the deploy has stored. Throws `CliError`. */
export async function runJob(
  session: Session,
  request: DeployRequest,
  { name, beside, signal: given }: JobRun,
): Promise<void> {
  const { client, terminal } = session
  const app = request.body.name
  const connection = new AbortController()
  using _ = { [Symbol.dispose]: () => connection.abort() }
  const unfinished = `${name} may still be running; stop it with: fnd abort ${app}`
  using _phase = terminal.interrupts.explain(() => `the deploy is incomplete, and ${unfinished}`)
  const version = request.sent?.get(name)
  const versions = version === undefined ? {} : { [name]: version }
  const is_partial = request.fns.some(fn => request.sent?.get(fn.name) === undefined)
  // The job must also see the files that the services of later steps mount inside its folders.
  const { rest, prune } = request.body
  const job = { run_once: [name], run_versions: versions, is_partial, rest, prune }
  const body = { name: app, functions: [], ...job }
  const signal = AbortSignal.any([connection.signal, given])
  const response = await client.open('POST /fnd/v1/projects/release', { body, signal })
  if (!response.ok || response.body === null) throw await client.failure(response)
  let timer: ReturnType<typeof setTimeout> | undefined
  using _timer = { [Symbol.dispose]: () => clearTimeout(timer) }
  const onStarted = (): void => {
    const reason = beside && `, because ${beside} may be waiting for it`
    terminal.note(printable(`running ${name}${reason}`))
    if (request.presumedJobs?.includes(name))
      timer = setTimeout(() => terminal.note(presumedJobNote(app, name)), presumedJobNoteMs)
  }
  const end = await showEvents(session, app, response.lines(), onStarted, beside && `${name}: `)
  if (end?.event === 'done') return
  if (end === undefined)
    throw new CliError('failed', 'the connection was lost', { hint: unfinished })
  throw new CliError('failed', `${name} failed: ${end.message}`, {
    hint: 'the services that depend on it were not deployed; the next deploy runs it again',
    failedFn: `${app}/${name}`,
    code: end.cause,
  })
}

function presumedJobNote(app: string, fn: string): string {
  return (
    `${fn}: the deploy has waited ${presumedJobNoteMs / 1000} s for it to end, because it was ` +
    'taken for a job. If it is meant to stay on, set x-fnd.run_once: false, and deploy again ' +
    `after: fnd abort ${app}`
  )
}

type EventOf<Name> = Extract<ReleaseEvent, { event: Name }>

/** Returns the last event; undefined if the connection was lost. The response stays open. */
async function showEvents(
  session: Session,
  app: string,
  events: AsyncIterator<ReleaseEvent, unknown>,
  onStarted: (event: EventOf<'started'>) => void,
  label = '',
): Promise<EventOf<'done' | 'failed'> | undefined> {
  const { terminal } = session
  let unfinished = ''
  for (;;) {
    const next = await events.next().catch(() => undefined)
    const line = next?.done ? undefined : next?.value
    const text = line?.event === 'output' ? line.text : unfinished && '\n'
    const lines = (unfinished + text).split(/\r\n?|\n/)
    unfinished = lines.pop() ?? ''
    for (const one of lines) terminal.note(`  ${label}${one}`)
    if (line === undefined || line.event === 'failed' || line.event === 'done') return line
    if (line.event === 'notice') session.showNotice(line)
    if (line.event === 'waiting')
      terminal.note(
        `waiting for another deploy of this app; if its release command is stuck: fnd abort ${app}`,
      )
    if (line.event === 'started') onStarted(line)
  }
}

function openRelease(session: Session, request: DeployRequest, signal: AbortSignal) {
  const { body } = request
  const describe = () => `${body.name} was not deployed`
  return sendChange(session, 'POST /fnd/v1/projects/release', { body, signal }, describe)
}

function failureOf(
  { body, fns }: DeployRequest,
  line: Extract<ReleaseEvent, { event: 'failed' }> | undefined,
): CliError {
  if (line === undefined) {
    return new CliError('failed', 'the connection was lost during the release command', {
      hint: 'nothing was deployed, but the command may still be running; see fnd status',
    })
  }
  const subject = `the release command${line.fn === undefined ? '' : ` of ${line.fn}`}`
  const message = `${subject} failed, and nothing was deployed: ${line.message}`
  const { cause } = line
  // The messages of these causes carry their own advice.
  if (cause === 'aborted' || cause === 'node-memory') return new CliError('failed', message)
  if (cause === 'out-of-memory')
    return new CliError('failed', message, { hint: 'raise its limit with --memory' })
  const fn = fns.find(({ name }) => name === line.fn) ?? fns.find(hasReleaseCommand)
  return new CliError('failed', message, {
    hint: `it runs with the service's config and secrets; if it lacks a secret: ${fn?.secretAdvice}`,
    failedFn: `${body.name}/${fn?.name}`,
  })
}
