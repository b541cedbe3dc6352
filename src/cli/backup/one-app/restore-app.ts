/**
 * `fnd restore --app`. The command unpacks the backup beside itself, and writes one app through the
 * admin API, so that validation, the audit log and replication apply as to any other change.
 *
 * The app is stopped and marked throughout, and `fnd start` refuses a marked app. Every step
 * replaces what it finds, so an interrupted restore is completed by running it again.
 */

import { mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { describeLoss, type Loss } from '../../../backup/losses.ts'
import type { SavedApp, SecretTimes } from '../../../backup/one-app/saved-app.ts'
import { UnpackedBackup } from '../../../backup/one-app/unpacked-backup.ts'
import { CliError } from '../../../base/cli-error.ts'
import { FndError } from '../../../base/errors.ts'
import { largeTmpDir, removeAfterExit } from '../../../base/files/scratch.ts'
import { countOf } from '../../../base/format.ts'
import { shellWord } from '../../../base/shell-word.ts'
import { replicaGroupsOf, restoredGroupText } from '../../../model/services/replica-groups.ts'
import { isStopped } from '../../../model/services/stopped.ts'
import { restoringSetting } from '../../../model/settings/settings.ts'
import type { WireApp, WireFn } from '../../../wire/objects.ts'
import type { WireSecret } from '../../../wire/secrets.ts'
import { describeKeys } from '../../apps/losses.ts'
import { listPendingSecrets } from '../../apps/secret-owners.ts'
import { changeAndFollow } from '../../changes.ts'
import { prepareAppCheckByName } from '../../checks/app-check.ts'
import type { FndClient } from '../../client.ts'
import { confirmLoss } from '../../consent/confirm.ts'
import { countByKind } from '../../fn-kinds.ts'
import { findApp, listFns, listSecrets, listTriggers } from '../../objects.ts'
import { startInOrder, stopInOrder } from '../../ordered-switch.ts'
import { checkServices } from '../../outcome/service-states.ts'
import type { Session } from '../../session.ts'
import type { OpenedPoint } from '../point.ts'
import type { OpenedSource } from '../source.ts'
import {
  checkDatabases,
  checkHostsAreFree,
  checkIsNotRestoring,
  checkPortsAreFree,
  checkServer,
  findLoss,
  lossError,
} from './checks.ts'
import { sendCode, sendKeys, sendVolumes } from './contents.ts'
import { type RestoredFns, writeObjects } from './objects.ts'
import {
  copyOf,
  describeLosses,
  findOldAddresses,
  mountedVolumes,
  type PresentApp,
  replacedVolumes,
} from './plan.ts'
import {
  adviseOnKept,
  describeSecrets,
  planSecrets,
  type SecretsChoice,
  type SecretsPlan,
} from './secrets.ts'

export interface RestoreAppFlags {
  readonly app: string
  readonly as?: string
  /** Names, separated by commas. */
  readonly oldSecret?: string
  readonly yes?: true
}

export async function restoreApp(
  session: Session,
  { backup: opened, point }: OpenedSource,
  flags: RestoreAppFlags,
): Promise<void> {
  const { client, terminal } = session
  const name = flags.as ?? flags.app
  const isCopy = flags.as !== undefined
  await checkServer(client)
  const scratch = mkdtempSync(join(largeTmpDir(), 'fnd-restore-'))
  // The unpacked backup has the secrets key, which must not outlast a command that is killed.
  using _remover = removeAfterExit(scratch)
  using _ = terminal.interrupts.defer(() => rmSync(scratch, { recursive: true, force: true }))
  terminal.progress('unpacking the backup')
  await using backup = await UnpackedBackup.open(opened, join(scratch, 'data')).catch(
    explainFullDisk,
  )
  const isPoint = point !== undefined
  const alternative = isPoint ? 'choose an earlier point with --at' : 'use another backup'
  const original = readApp(backup, flags.app, client.clusterVersion, alternative)
  await backup.fetchVolumes(mountedVolumes(original)).catch(explainFullDisk)
  checkIsNotRestoring(original, alternative)
  const loss = findLoss(backup, original)
  if (loss !== undefined) {
    const earlier = await fallBack(session, loss, point)
    return await restoreApp(session, { backup: earlier, point: earlier }, flags)
  }
  const present = await findPresent(client, name)
  const saved = isCopy ? copyOf(original, name, present) : original
  checkDatabases(client, backup, saved)
  await checkHostsAreFree(client, saved)
  await checkPortsAreFree(client, saved)

  const choice = { backupMs: backup.head.createdMs, oldNames: flags.oldSecret?.split(',') ?? [] }
  const planned = planSecrets(saved, present, choice)
  const volumes = mountedVolumes(saved).length

  const createdAt = new Date(backup.head.createdMs).toISOString()
  const warnings = [...warningsOf(backup, original), ...findOldAddresses(original, present)]
  for (const group of replicaGroupsOf(saved.fns.map(({ fn }) => fn)).keys())
    warnings.push(restoredGroupText(name, group))
  for (const warning of warnings) terminal.note(`warning: ${warning}`)
  const losses = [...describeLosses(saved, present), ...describeSecrets(planned)]
  if (losses.length > 0) {
    const heading = `The restore of the backup from ${createdAt} stops ${name} on ${client.url}, and:`
    const advice = adviseOnKept(planned, volumes > 0)
    terminal.note([heading, ...losses.map(line => `- ${line}`), ...advice].join('\n'))
    if (!flags.yes) await confirmLoss(terminal, 'restore', name)
  }

  await sendCode(session, backup, saved)
  // By then, the newest point may be one of the partly restored app.
  const retry = `run the same command again${isPoint ? `, with --at ${createdAt}` : ''}`
  const checkApp = await prepareAppCheckByName(session, name)
  const { fns, keys, secrets } = await replaceApp(session, backup, saved, choice, retry)
  const restored = Array.from(fns, ([id, { fn }]) => ({ ...fn, id }))
  const toStart = isCopy ? [] : restored.filter(fn => !isStopped(fn))
  const started = await startInOrder(session, toStart, 'resume')

  const stopped = toStart.length === 0 && fns.size > 0
  const parts = [
    await countByKind(client, restored),
    countOf(volumes, 'volume'),
    countOf(keys, 'Redis key'),
  ]
  const lines = [
    `restored ${name} from the backup of ${createdAt}: ${parts.join(', ')}`,
    'Queued calls in the backup were not restored. Those that wait in this cluster still run.',
    ...notesAfter(saved, present, secrets, flags),
  ]
  if (stopped) lines.push(`It is stopped. Start it with: fnd start ${shellWord(name)}`)
  const result = { app: name, created_at: createdAt, functions: fns.size, volumes, keys, stopped }
  // The data has been replaced even if a service then does not start.
  await checkApp(started, 'running', { warnsOfErrors: true }).catch(cause => {
    terminal.note(lines.join('\n'))
    throw cause
  })
  await session.print({ ...result, kept_secrets: secrets.kept }, () => lines.join('\n'))
}

function notesAfter(
  saved: SavedApp,
  present: PresentApp,
  secrets: SecretsPlan,
  flags: RestoreAppFlags,
): string[] {
  const { name } = saved.app
  const lines: string[] = []
  if (secrets.kept.length > 0) lines.push(`Kept the present values of ${secrets.kept.join(', ')}.`)
  lines.push(...adviseOnKept(secrets, mountedVolumes(saved).length > 0))
  for (const volume of replacedVolumes(saved, present)) {
    lines.push(
      `The previous files are in the last snapshot with the reason copy: fnd volumes snapshots ${shellWord(volume)}`,
    )
  }
  if (flags.as !== undefined) {
    lines.push(
      `The copy has the secrets and schedules of ${flags.app}, and none of its host names.`,
      `Its addresses are listed by: fnd triggers list ${name}`,
    )
  }
  return lines
}

/** Throws `CliError` unless an earlier point can stand in. */
async function fallBack(
  { terminal }: Session,
  loss: Loss,
  point: OpenedPoint | undefined,
): Promise<OpenedPoint> {
  const open = await point?.findFallback(loss)
  if (point === undefined || open === undefined) throw await lossError(loss, point)
  terminal.note(
    `warning: that point lacks ${describeLoss(loss)}, so an earlier one is restored. ` +
      `The app's other, newer data is restored by: fnd restore --data <dir> --at ${point.time}`,
  )
  return open()
}

function readApp(
  backup: UnpackedBackup,
  name: string,
  version: number,
  alternative: string,
): SavedApp {
  try {
    return backup.readApp(name, version)
  } catch (cause) {
    if (!(cause instanceof FndError && cause.code === 'app-not-found')) throw cause
    throw new CliError('not-found', cause.message, { hint: `if it was deleted, ${alternative}` })
  }
}

/** Leaves the app whole and stopped. */
async function replaceApp(
  session: Session,
  backup: UnpackedBackup,
  saved: SavedApp,
  choice: SecretsChoice,
  retry: string,
): Promise<{ fns: RestoredFns; keys: number; secrets: SecretsPlan }> {
  const { client, terminal } = session
  const { name } = saved.app
  // The app may have changed while the question was open.
  const present = await findPresent(client, name)
  const secrets = planSecrets(saved, present, choice)
  const presentIds = present.fns.map(({ id }) => id)
  await session.discards.confirmAhead(client, presentIds)
  const app = await markAsRestoring(session, saved, present)
  const unfinished = `${name} is partly restored and stays stopped; ${retry}`
  using _ = terminal.interrupts.explain(() => unfinished)
  try {
    await stopInOrder(session, present.fns)
    const fns = await writeObjects(session, app, secrets, present)
    await sendVolumes(session, backup, saved)
    const keys = await sendKeys(session, backup, saved, app.id)
    const body = { annotations: { [restoringSetting]: '' } }
    await changeAndFollow(session, 'PUT /v2/apps/:app_id', { app_id: app.id, body })
    await checkServices(session, [...fns.keys()], 'stopped')
    return { fns, keys, secrets }
  } catch (cause) {
    terminal.note(unfinished)
    throw cause
  }
}

async function markAsRestoring(
  session: Session,
  { app: { name, shape } }: SavedApp,
  { app }: PresentApp,
): Promise<WireApp> {
  const annotations = { [restoringSetting]: true }
  if (app === undefined)
    return session.client.request('POST /v2/apps', { body: { name, shape, annotations } })
  const input = { app_id: app.id, body: { annotations } }
  return (await changeAndFollow(session, 'PUT /v2/apps/:app_id', input)).result
}

async function findPresent(client: FndClient, name: string): Promise<PresentApp> {
  const app = await findApp(client, name)
  const { items } = await client.request('GET /fnd/v1/volumes')
  const fns = app ? await listFns(client, app.id) : []
  const logins =
    app && (await client.request('GET /fnd/v1/apps/:app_id/registries', { app_id: app.id }))
  return {
    app,
    fns,
    secretTimes: app ? await findSecretTimes(client, app, fns) : new Map(),
    loginTimes: new Map(logins?.items.map(one => [one.host, Date.parse(one.updated_at)])),
    triggers: app ? await listTriggers(client, app.id) : [],
    keys: app && (await describeKeys(client, app.id)),
    volumes: items.map(one => one.function),
  }
}

async function findSecretTimes(
  client: FndClient,
  app: WireApp,
  fns: readonly WireFn[],
): Promise<SecretTimes> {
  const byOwner = new Map<string, readonly WireSecret[]>(
    Map.groupBy(await listPendingSecrets(client, app.id), one => one.function),
  )
  byOwner.set('', await listSecrets(client, { app_id: app.id }))
  for (const { id, name } of fns) byOwner.set(name, await listSecrets(client, { fn_id: id }))
  const timesOf = (list: readonly WireSecret[]) =>
    new Map(list.map(one => [one.name, Date.parse(one.updated_at)]))
  return new Map(Array.from(byOwner, ([owner, list]) => [owner, timesOf(list)]))
}

function warningsOf({ head }: UnpackedBackup, saved: SavedApp): string[] {
  const { name } = saved.app
  const mounted = mountedVolumes(saved)
  const ofOtherApps = Object.entries(head.gapsByApp ?? {}).flatMap(([app, gaps]) =>
    app === name ? [] : gaps,
  )
  return [
    ...(head.gaps ?? [])
      .filter(gap => !ofOtherApps.includes(gap))
      .map(gap => `the backup is incomplete: it lacks ${gap}`),
    ...saved.fns
      .filter(one => one.wasRollingOut)
      .map(
        ({ fn }) =>
          `${name}/${fn.name} had an unfinished rollout. It gets the version from before it, with the newer secrets and config of the app`,
      ),
    ...saved.volumes
      .filter(one => !mounted.includes(one))
      .map(({ fnName }) => `nothing mounted the volume ${name}/${fnName}, so it is left out`),
  ]
}

function explainFullDisk(cause: unknown): never {
  if (!['disk-full', 'ENOSPC', 'EDQUOT'].includes(Object(cause).code)) throw cause
  throw new CliError('failed', `${largeTmpDir()} has no room to unpack the backup`, {
    hint: 'set TMPDIR to a directory on a larger disk',
    cause,
  })
}
