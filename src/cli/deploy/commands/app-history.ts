/** `fnd versions` and `fnd rollback` for a whole app. */

import { shellWord } from '../../../base/shell-word.ts'
import {
  describeDeployChanges,
  describeDeployFiles,
  describeDeployState,
} from '../../../model/deploys/record-text.ts'
import type { ProjectChange, WireRollback } from '../../../wire/deploys.ts'
import type { WireApp } from '../../../wire/objects.ts'
import type { WireDeployRecord } from '../../../wire/versions.ts'
import { sendChange } from '../../changes.ts'
import { isInteractive, requireWord } from '../../confirm.ts'
import { formatTable } from '../../output/table.ts'
import { printable } from '../../output/terminal-text.ts'
import { isUnknownRoute, tooOldError } from '../../provenance.ts'
import { followRollouts } from '../../rollouts.ts'
import { checkServices } from '../../service-states.ts'
import type { Session } from '../../session.ts'
import { showStartsDuring } from '../../waiting-starts.ts'
import { withDeployLock } from '../lock.ts'
import { watchSyncedFiles } from '../report/synced-files.ts'

const heading = ['DEPLOY', 'DEPLOYED', 'AUTHOR', 'COMMIT', 'CHANGED', 'FILES', 'SNAPSHOTS']
const rollbackRoute = 'POST /fnd/v1/apps/:app_id/rollback'

export async function listDeploys(session: Session, app: WireApp): Promise<void> {
  const { items } = await session.client
    .request('GET /fnd/v1/apps/:app_id/deploys', {
      app_id: app.id,
    })
    .catch(explainOldServer(session))
  const empty = `${app.name} has no recorded deploy; for the versions of services, run: fnd versions`
  await session.print(items, () =>
    items.length > 0 ? formatTable(heading, items.map(rowOf)) : empty,
  )
}

function explainOldServer({ client }: Session): (error: unknown) => never {
  return error => {
    if (!isUnknownRoute(error)) throw error
    throw tooOldError(client.url, 'to record deploys', 'name one service, as app/name')
  }
}

function rowOf(one: WireDeployRecord): string[] {
  const state = describeDeployState(one)
  return [
    `${one.number}${state ? ` (${state})` : ''}`,
    one.created_at.replace(/\.\d+/, ''),
    one.author,
    one.commit?.replace(/^(.{7})[\da-f]*/, '$1') ?? '-',
    describeDeployChanges(one),
    printable(describeDeployFiles(one)) || '-',
    one.snapshots.map(({ volume, number }) => `${volume} ${number}`).join(', ') || '-',
  ]
}

export async function rollBackApp(session: Session, app: WireApp): Promise<void> {
  const { client, terminal } = session
  const result = await withDeployLock(session, app.name, async () => {
    const input = { app_id: app.id, body: { dry_run: true } }
    const { deploy, changes, warnings } = await client
      .read(await client.open(rollbackRoute, input))
      .catch(explainOldServer(session))
    const time = deploy.created_at.replace(/\.\d+/, '')
    terminal.note(`undoing deploy ${deploy.number} of ${app.name}, by ${deploy.author} at ${time}`)
    for (const change of changes) terminal.note(printable(describeChange(change)))
    await confirmRollback(session, warnings)
    return showStartsDuring(session, app.name, undo(session, app, deploy.number))
  })
  await session.print(result, () => describeResult(session, app, result))
}

/** Prints the warnings. On a terminal, throws `CliError` unless the user accepts them. */
export async function confirmRollback(
  { terminal, flags }: Session,
  warnings: readonly string[],
): Promise<void> {
  for (const warning of warnings) terminal.note(printable(warning))
  if (warnings.length > 0 && !flags.yes && isInteractive(terminal)) await requireWord('rollback')
}

async function undo(session: Session, app: WireApp, deploy: number): Promise<WireRollback> {
  await using _ = await watchSyncedFiles(session, app.name)
  const input = { app_id: app.id, body: { deploy } }
  const { response, rollouts, changed } = await sendChange(session, rollbackRoute, input)
  const result = await session.client.read(response)
  // The note comes first, because the former code may not start until its data is back too.
  session.terminal.note(describeData(app.name, result.deploy))
  await noteFailedTries(session, app, deploy)
  try {
    await followRollouts(session, rollouts)
    await checkServices(session, changed, 'running')
  } catch (error) {
    const cure =
      result.deploy.snapshots.length > 0 ? '; the restore of the volumes completes it' : ''
    session.terminal.note(`the rollback is stored, so another one would go further back${cure}`)
    throw error
  }
  return result
}

/**
 * Points to the snapshots from before the first failed try of a repeated deploy. The deploy's own
 * snapshots already contain what the failed tries did to the data.
 */
async function noteFailedTries(
  { client, terminal }: Session,
  app: WireApp,
  deploy: number,
): Promise<void> {
  const { items } = await client.request('GET /fnd/v1/apps/:app_id/deploys', { app_id: app.id })
  const earlier = items.filter(({ number }) => number < deploy)
  const complete = earlier.find(one => !one.incomplete)?.number ?? 0
  const first = earlier.findLast(one => one.number > complete && one.snapshots.length > 0)
  if (first === undefined) return
  terminal.note(
    `deploy ${first.number} had failed before it, and may have changed data too; to go back to ` +
      `before that one: fnd volumes restore ${shellWord(app.name)} --before-deploy ${first.number}`,
  )
}

function describeChange({ action, name, details }: ProjectChange): string {
  const verb = { create: ' comes back', delete: ' is removed', update: '', keep: '' }[action]
  return `  ${name}${verb}${details.length > 0 ? `: ${details.join(', ')}` : ''}`
}

function describeData(app: string, { number, snapshots }: WireDeployRecord): string {
  const fact = 'a rollback leaves data as it is'
  if (snapshots.length === 0) return `${fact}, and deploy ${number} has no snapshots to go back to`
  return (
    `${fact}; to take all volumes back to before that deploy: ` +
    `fnd volumes restore ${shellWord(app)} --before-deploy ${number}`
  )
}

function describeResult(
  { flags }: Session,
  { name }: WireApp,
  { deploy, changes, next }: WireRollback,
): string {
  const subject = `deploy ${deploy.number} of ${name}`
  if (changes.some(({ action }) => action !== 'keep'))
    return `${flags.wait === false ? 'rolling' : 'rolled'} back ${subject}`
  const further = next === null ? '' : `; another rollback would undo deploy ${next}`
  return `${subject} has left nothing to undo${further}`
}
