/** `fnd versions` and `fnd rollback` for a whole app. */

import { shellWord } from '../../../base/shell-word.ts'
import {
  describeDeployChanges,
  describeDeployFiles,
  describeDeployState,
} from '../../../model/deploys/record-text.ts'
import type { ProjectChange, RollbackInput, WireRollback } from '../../../wire/deploys.ts'
import type { WireApp } from '../../../wire/objects.ts'
import type { WireDeployRecord } from '../../../wire/versions.ts'
import { sendChange } from '../../changes.ts'
import { prepareAppCheck } from '../../checks/app-check.ts'
import { adviseOnRestore } from '../../checks/restore-advice.ts'
import { isInteractive, requireWord } from '../../confirm.ts'
import { formatTable } from '../../output/table.ts'
import { printable } from '../../output/terminal-text.ts'
import { followRollouts } from '../../rollouts.ts'
import type { Session } from '../../session.ts'
import { showStartsDuring } from '../../waiting-starts.ts'
import { withDeployLock } from '../lock.ts'
import { watchSyncedFiles } from '../report/synced-files.ts'

const heading = ['DEPLOY', 'DEPLOYED', 'AUTHOR', 'COMMIT', 'CHANGED', 'FILES', 'SNAPSHOTS']
const rollbackRoute = 'POST /fnd/v1/apps/:app_id/rollback'

export async function listDeploys(session: Session, app: WireApp): Promise<void> {
  const { items } = await session.client.request('GET /fnd/v1/apps/:app_id/deploys', {
    app_id: app.id,
  })
  const empty = `${app.name} has no recorded deploy; for the versions of services, run: fnd versions`
  await session.print(items, () =>
    items.length > 0 ? formatTable(heading, items.map(rowOf)) : empty,
  )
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
  const result = await withDeployLock(session, app.name, () => planAndUndo(session, app, {}))
  await session.print(result, () => describeResult(session, app, result))
}

/** Undoes this deploy without the failed ones before it, and describes the result. */
export async function undoAlone(session: Session, app: WireApp, deploy: number): Promise<string> {
  const result = await planAndUndo(session, app, { deploy, alone: true })
  return describeResult(session, app, { ...result, next: null })
}

async function planAndUndo(
  session: Session,
  app: WireApp,
  wanted: RollbackInput,
): Promise<WireRollback> {
  const { client, terminal } = session
  const input = { app_id: app.id, body: { ...wanted, dry_run: true } }
  const plan = await client.read(await client.open(rollbackRoute, input))
  const { deploy, failed_tries: tries } = plan
  const body = { ...wanted, deploy: deploy.number }
  if (deploy.number === 0) {
    terminal.note(describeAttempt(app.name, deploy))
    return client.read(await client.open(rollbackRoute, { app_id: app.id, body }))
  }
  const time = deploy.created_at.replace(/\.\d+/, '')
  terminal.note(`undoing deploy ${deploy.number} of ${app.name}, by ${deploy.author} at ${time}`)
  for (const { number } of tries) terminal.note(`  and deploy ${number}, which failed before it`)
  for (const change of plan.changes) terminal.note(printable(describeChange(change)))
  await confirmRollback(session, plan.warnings)
  return showStartsDuring(session, app.name, undo(session, app, body))
}

export function describeAttempt(
  name: string,
  { author, created_at }: Pick<WireDeployRecord, 'author' | 'created_at'>,
): string {
  const time = created_at.replace(/\.\d+/, '')
  return printable(
    `a deploy of ${name}, by ${author} at ${time}, has failed or is still running; ` +
      `what ${name} runs now comes from another deploy, so this rollback changes nothing`,
  )
}

/** Prints the warnings. On a terminal, throws `CliError` unless the user accepts them. */
export async function confirmRollback(
  { terminal, flags }: Session,
  warnings: readonly string[],
): Promise<void> {
  for (const warning of warnings) terminal.note(printable(warning))
  if (warnings.length > 0 && !flags.yes && isInteractive(terminal)) await requireWord('rollback')
}

async function undo(session: Session, app: WireApp, body: RollbackInput): Promise<WireRollback> {
  await using _ = await watchSyncedFiles(session, app.name)
  const checkApp = await prepareAppCheck(session, app.id)
  const input = { app_id: app.id, body }
  const { response, rollouts, changed } = await sendChange(session, rollbackRoute, input)
  const result = await session.client.read(response)
  // The note comes first, because the former code may not start until its data is back too.
  const undone = [result.deploy, ...result.failed_tries]
  const restorable = undone.findLast(one => one.snapshots.length > 0)
  session.terminal.note(describeData(app.name, restorable ?? result.deploy, undone.length))
  await noteFailedTries(session, app, Math.min(...undone.map(one => one.number)))
  try {
    await followRollouts(session, rollouts)
    await checkApp(changed, 'running')
  } catch (error) {
    const advice = restorable && (await adviseOnRestore(session, app, error))
    const cure = advice ? `; ${advice}` : ''
    session.terminal.note(`the rollback is stored, so another one would go further back${cure}`)
    throw error
  }
  return result
}

/**
 * Points to the snapshots from before the failed tries that were not undone with `deploy`. The
 * deploy's own snapshots already contain what those did to the data.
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

function describeData(app: string, { number, snapshots }: WireDeployRecord, count: number): string {
  const fact = 'a rollback leaves data as it is'
  if (snapshots.length === 0) return `${fact}, and deploy ${number} has no snapshots to go back to`
  return (
    `${fact}; to take all volumes back to before ${count > 1 ? 'these deploys' : 'that deploy'}: ` +
    `fnd volumes restore ${shellWord(app)} --before-deploy ${number}`
  )
}

function describeResult(
  { flags }: Session,
  { name }: WireApp,
  { deploy, changes, next }: WireRollback,
): string {
  const which = deploy.number === 0 ? 'the unfinished deploy' : `deploy ${deploy.number}`
  const subject = `${which} of ${name}`
  if (changes.some(({ action }) => action !== 'keep'))
    return `${flags.wait === false ? 'rolling' : 'rolled'} back ${subject}`
  const further = next === null ? '' : `; another rollback would undo deploy ${next}`
  return `${subject} has left nothing to undo${further}`
}
