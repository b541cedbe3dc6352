/** `fnd deploy --rollback-on-failure`. */

import { CliError } from '../../base/cli-error.ts'
import { nothingBeforeText } from '../../model/releases/text.ts'
import { findApp } from '../objects.ts'
import { printable } from '../output/terminal-text.ts'
import { Session } from '../session.ts'
import { undoOwnDeploy } from './commands/app-history.ts'
import { noteHowToUndo } from './report/undo.ts'
import type { DeployOptions } from './types.ts'

export function checkRollbackOnFailure({ flags }: Session, options: DeployOptions): void {
  const other = flags.wait === false ? '--no-wait' : options.watch && '--watch'
  if (options.rollbackOnFailure && other)
    throw new CliError('usage', `--rollback-on-failure cannot be combined with ${other}`, {
      hint: 'it is for a pipeline that waits for the result of one deploy',
    })
}

/**
 * Goes back to the release before the failed deploy. The caller must still hold the deploy lock.
 * A failure is only printed, because the command ends with the deploy's own error. Returns whether
 * a rollback has been made.
 */
export async function rollBackOwnDeploy(given: Session, name: string): Promise<boolean> {
  const session = new Session(given.host, { ...given.flags, yes: true, check: true })
  const { client, terminal } = session
  client.deployId = given.client.deployId
  client.commit = given.client.commit
  if (client.deployId === undefined) {
    terminal.note(
      `warning: nothing is rolled back, because the deploy of ${name} ran without a lock`,
    )
    return false
  }
  try {
    const app = await findApp(client, name)
    const records =
      app && (await client.request('GET /fnd/v1/apps/:app_id/deploys', { app_id: app.id }))
    const own = records?.items.find(one => one.is_own)
    if (app !== undefined && (own?.app_changed || own?.functions.some(({ changed }) => changed))) {
      terminal.note(await undoOwnDeploy(session, app, own.number))
      return true
    }
    terminal.note(unchangedText(name))
    await noteHowToUndo(session, name)
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    const lines = [`warning: the rollback of ${name} has failed: ${error.message}`, error.hint]
    const text = lines.filter(Boolean).join('\n').split('\n').map(printable).join('\n')
    terminal.note(error.message.includes(nothingBeforeText) ? firstText(name) : text)
  }
  return false
}

function firstText(app: string): string {
  return `warning: the first deploy of ${app} has nothing to go back to, so what it has stored stays`
}

function unchangedText(app: string): string {
  return `this deploy has not changed ${app}, so there is nothing to roll back`
}
