/** Guards a deploy against a forgotten file or profile. */

import { CliError } from '../../../base/cli-error.ts'
import type { FndClient } from '../../client.ts'
import { isInteractive, requireWord } from '../../consent/confirm.ts'
import type { DeployOptions } from '../../deploy/types.ts'
import { findApp, listTriggers } from '../../objects.ts'
import { printable } from '../../output/terminal-text.ts'
import type { Project } from '../../project/load.ts'
import type { Session } from '../../session.ts'
import type { Deployment } from '../history.ts'
import { stackOf } from '../read.ts'
import type { Stack } from '../spec/stack.ts'
import { withDeployedAddresses } from './addresses.ts'
import { argumentsOf, describeMissing, rememberedIn, type Selection } from './selection.ts'

async function fetchRemembered(client: FndClient, name: string): Promise<Selection | undefined> {
  const app = name === '' ? undefined : await findApp(client, name)
  if (app === undefined) return undefined
  const { items } = await client.request('GET /fnd/v1/apps/:app_id/deploys', { app_id: app.id })
  return rememberedIn(items)
}

/** Returns whether the deploy lacks something that the last one had. */
export async function warnOfMissingFiles(
  { client, terminal }: Session,
  stack: Stack,
  given: Selection,
  options: DeployOptions,
): Promise<boolean> {
  const last = await fetchRemembered(client, stack.name)
  const missing = last === undefined ? [] : describeMissing(stack, given, last)
  if (last === undefined || missing.length === 0) return false
  const lines = [
    `warning: ${stack.name} was deployed with ${missing.join(' and ')}, which this command lacks`,
    options.prune
      ? '  because of --prune, it may remove host names and make services public'
      : '  all addresses stay as they are, and new services are private; if you mean it, add --prune',
    '  other settings from there are removed, such as mounts and schedules, which can restart services',
    `  to use the same files as before: fnd ${options.isDry ? 'diff' : 'deploy'} ${argumentsOf(stack, last, options)}`,
  ]
  terminal.note(lines.map(printable).join('\n'))
  return true
}

/** Returns the project to deploy. Throws `CliError` if the user is asked, and declines. */
export async function confirmMissingFiles(
  { client, terminal, flags }: Session,
  project: Project,
  { fns }: Deployment,
  { isDry, watch, prune }: DeployOptions,
): Promise<Project> {
  if (isInteractive(terminal) && !(flags.yes || isDry || watch)) await requireWord('deploy')
  if (prune) return project
  const triggers = fns[0] === undefined ? [] : await listTriggers(client, fns[0].app_id)
  return withDeployedAddresses(project, fns, triggers)
}

/**
 * Returns the arguments of the last Compose deploy, for a hint. A `CliError` is ignored, because
 * the command itself does not read the Compose files and must not fail over them.
 */
export async function findRememberedArguments(
  session: Session,
  file: string,
  options: Pick<DeployOptions, 'app' | 'envFile'>,
): Promise<string | undefined> {
  try {
    const stack = stackOf(session, [file], options)
    const last = await fetchRemembered(session.client, stack.name)
    return last && argumentsOf(stack, last, options)
  } catch (error) {
    if (error instanceof CliError) return undefined
    throw error
  }
}
