/** Has the server run a Procfile's `release` command, and shows its output. */
import { CliError } from '../../../base/cli-error.ts'
import { commandsSetting } from '../../../model/images/service.ts'
import type { ReleaseEvent } from '../../../wire/deploys.ts'
import { printable } from '../../output/terminal-text.ts'
import type { Session } from '../../session.ts'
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
  { client, terminal }: Pick<Session, 'client' | 'terminal'>,
  { app, fns, openReleaseCommands }: DeployRequest,
  deploy: () => Promise<T>,
): Promise<T> {
  if (openReleaseCommands === undefined || !fns.some(hasReleaseCommand)) return deploy()
  const turn = new AbortController()
  using _ = { [Symbol.dispose]: () => turn.abort() }
  let hasRun = false
  using _phase = terminal.interrupts.explain(() =>
    hasRun
      ? `${app} was not deployed, but its release command goes on; stop it with: fnd abort ${app}`
      : `${app} was not deployed`,
  )
  const response = await openReleaseCommands(turn.signal)
  if (!response.ok || response.body === null) throw await client.failure(response)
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
    if (line === undefined || line.event === 'failed') throw failureOf(line)
    if (line.event === 'done') break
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

function failureOf(line: Extract<ReleaseEvent, { event: 'failed' }> | undefined): CliError {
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
  return new CliError('failed', message, {
    hint:
      cause === 'out-of-memory'
        ? 'raise its limit with --memory'
        : 'it runs with the config, secrets and runtime of the service; see --config and --runtime',
  })
}
