/** Has the server run a Procfile's `release` command, and shows its output. */

import { CliError } from '../../../base/cli-error.ts'
import { commandsSetting } from '../../../model/images/service.ts'
import type { ReleaseEvent } from '../../../wire/deploys.ts'
import { sendChange } from '../../changes.ts'
import { printable } from '../../output/terminal-text.ts'
import { followRollouts } from '../../rollouts.ts'
import type { Session } from '../../session.ts'
import { takesSingleProjects } from '../old-servers/features.ts'
import { releaseCauseIn } from '../old-servers/messages.ts'
import type { DeployRequest, UploadedFn } from '../types.ts'

function hasReleaseCommand({ content, annotations }: UploadedFn): boolean {
  if (Object(annotations[commandsSetting]).release !== undefined) return true
  return content?.manifest.kind === 'service' && content.manifest.processes.release !== undefined
}

/**
 * Runs `deploy` only if the commands succeed. The response stays open until then, which makes other
 * deploys of the app wait.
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
  const turn = new AbortController()
  using _ = { [Symbol.dispose]: () => turn.abort() }
  let hasRun = false
  using _phase = terminal.interrupts.explain(() =>
    hasRun
      ? `${app} was not deployed, but its release command goes on; stop it with: fnd abort ${app}`
      : `${app} was not deployed`,
  )
  const { response, rollouts } = await openRelease(session, request, turn.signal)
  if (!response.ok || response.body === null) throw await client.failure(response)
  // The server may first have enabled Redis, or added a volume.
  await followRollouts(session, rollouts)
  const events = response.lines()
  let unfinished = ''
  for (;;) {
    const { value: line } = await events.next().catch(() => ({ value: undefined }))
    const text = line?.event === 'output' ? line.text : unfinished && '\n'
    const lines = (unfinished + text).split(/\r\n?|\n/)
    unfinished = lines.pop() ?? ''
    for (const one of lines) {
      terminal.note(`  ${one.replaceAll('\t', '  ')}`)
    }
    if (line === undefined || line.event === 'failed') throw failureOf(request, line)
    if (line.event === 'done') break
    if (line.event === 'notice') session.showNotice(line)
    if (line.event === 'waiting')
      terminal.note(
        `waiting for another deploy of this app; if its release command is stuck: fnd abort ${app}`,
      )
    if (line.event === 'started') terminal.note(printable(`release of ${line.fn}: ${line.command}`))
    hasRun ||= line.event === 'started'
  }
  try {
    return await deploy()
  } catch (error) {
    if (hasRun) terminal.note('the release command has run, and fnd cannot undo its effects')
    throw error
  }
}

async function openRelease(session: Session, request: DeployRequest, signal: AbortSignal) {
  const { body } = request
  if (body.is_single && !(await takesSingleProjects(session.client)))
    return (await import('../old-servers/commit.ts')).openOldRelease(session, request, signal)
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
  const { cause = releaseCauseIn(line.message) } = line
  // These messages carry their own advice.
  if (cause === 'aborted' || cause === 'node-memory') return new CliError('failed', message)
  if (cause === 'out-of-memory')
    return new CliError('failed', message, { hint: 'raise its limit with --memory' })
  const fn = fns.find(({ name }) => name === line.fn) ?? fns.find(hasReleaseCommand)
  return new CliError('failed', message, {
    hint: `it runs with the service's config and secrets; if it lacks a secret: ${fn?.secretAdvice}`,
    failedFn: `${body.name}/${fn?.name}`,
  })
}
