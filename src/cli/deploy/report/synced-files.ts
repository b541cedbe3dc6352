/** Reports what a deploy or a rollback has done to the project's files in volumes. */

import { posix } from 'node:path'
import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import { filesSetting } from '../../../model/images/mounted-files.ts'
import type { FileList, SyncEvent } from '../../../model/named-volumes/sync-report.ts'
import { isWithin } from '../../../model/volumes/volume-settings.ts'
import type { WireVolume } from '../../../wire/volumes.ts'
import { findApp, listFns } from '../../objects.ts'
import { listServices } from '../../outcome/service-states.ts'
import { printable } from '../../output/terminal-text.ts'
import type { Session } from '../../session.ts'

const oldStartMsMax = 10_000
const pollMs = 100

type NamedVolume = WireVolume['paths'][number]

/**
 * Reports when the returned object is disposed, since a failed change may have applied files. With
 * `mayAdviseRollback`, the change is a deploy that the next rollback would undo.
 */
export async function watchSyncedFiles(
  session: Session,
  appName: string,
  mayAdviseRollback = false,
): Promise<AsyncDisposable> {
  const before = await listVolumes(session, appName)
  return {
    async [Symbol.asyncDispose]() {
      if (before.length > 0) await waitForOldVersions(session, appName)
      const after = await listVolumes(session, appName)
      for (const line of describeSyncedFiles(before, after, mayAdviseRollback))
        session.terminal.note(printable(line))
    },
  }
}

/** After a failed rollout, it is the start of the old version that brings its files back. */
async function waitForOldVersions({ client }: Session, appName: string): Promise<void> {
  try {
    const app_id = (await findApp(client, appName))?.id
    if (app_id === undefined) return
    const { items } = await client.request('GET /fnd/v1/apps/:app_id/rollouts', { app_id })
    const failed = items.filter(one => one.failure && one.has_volume).map(({ fn_id }) => fn_id)
    const ids = (failed.length > 0 ? await listFns(client, app_id) : [])
      .filter(({ id, annotations }) => failed.includes(id) && annotations?.[filesSetting])
      .map(({ id }) => id)
    for (const untilMs = performance.now() + oldStartMsMax; ids.length > 0;) {
      const states = await listServices(client, ids)
      const isOver = states.every(({ state }) => state !== 'starting' && state !== 'down')
      if (isOver || performance.now() > untilMs) return
      await Bun.sleep(pollMs)
    }
  } catch (error) {
    // The listing of the volumes, which follows, reports a server that does not respond.
    if (!(error instanceof CliError)) throw error
  }
}

async function listVolumes({ client, terminal }: Session, appName: string): Promise<WireVolume[]> {
  try {
    const { items } = await client.request('GET /fnd/v1/volumes')
    return items.filter(one => one.function.startsWith(`${appName}/`))
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    terminal.note(`warning: cannot check the project's files in volumes: ${error.message}`)
    return []
  }
}

function describeSyncedFiles(
  before: readonly WireVolume[],
  after: readonly WireVolume[],
  mayAdviseRollback: boolean,
): string[] {
  const known = before.flatMap(({ paths }) => paths.flatMap(one => one.sync?.events ?? []))
  const earlier = before.flatMap(({ paths }) => paths.flatMap(one => one.sync?.overridden ?? []))
  const canUndo = (mount: string): boolean => mayAdviseRollback && !earlier.includes(mount)
  return after.flatMap(volume =>
    volume.paths.flatMap(named => {
      const events = named.sync?.events.filter(({ id }) => !known.some(one => one.id === id)) ?? []
      return [
        ...events.map(one => describeEvent(volume, named, one)),
        ...describeConflicts(volume, named),
        ...describeOverridden(volume, named, canUndo),
      ]
    }),
  )
}

function describeEvent(volume: WireVolume, named: NamedVolume, event: SyncEvent): string {
  const files = `${listText(event)} in ${named.path}`
  if (event.kind === 'removed')
    return `removed ${files}, which this version of the project does not have`
  if (event.kind === 'kept')
    return `warning: kept ${files}, which the project has removed but a service has changed`
  const saved = shellWord(`${volume.function}:${event.saved_as}`)
  return `warning: several containers had written ${files}, and the first version stays; to get the other: fnd volumes cp ${saved} <dir>`
}

function describeConflicts(volume: WireVolume, named: NamedVolume): string[] {
  const conflicts = named.sync?.conflicts
  const path = conflicts?.paths[0]
  if (conflicts === undefined || path === undefined) return []
  const mount = named.mounts?.find(({ subpath }) => !subpath || isWithin(path, subpath))
  const address = mount
    ? `${mount.function}:${posix.join(mount.target, path.slice(mount.subpath?.length ?? 0))}`
    : `${volume.function}:${named.path}/${path}`
  return [
    `warning: both the project and a service have changed ${listText(conflicts)} in ` +
      `${named.path}, and the service's version stays; ` +
      `to use the project's ${path}: fnd volumes cp <file> ${shellWord(address)}`,
  ]
}

function describeOverridden(
  volume: WireVolume,
  { sync }: NamedVolume,
  canUndo: (mount: string) => boolean,
): string[] {
  return (sync?.overridden ?? []).map(mount => {
    const at = mount.lastIndexOf(':')
    const app = `${volume.function.split('/')[0]}/`
    const service = shellWord(app + mount.slice(0, at))
    const undo = `; to undo the whole deploy instead: fnd rollback ${shellWord(app)}`
    return (
      `warning: the project's files in ${mount.slice(at + 1)} of ${service} have changed since ` +
      `it started; to make it read them: fnd restart ${service}` +
      (canUndo(mount) ? undo : '')
    )
  })
}

function listText({ paths, count }: FileList): string {
  return paths.join(', ') + (count > paths.length ? ` and ${count - paths.length} more` : '')
}
