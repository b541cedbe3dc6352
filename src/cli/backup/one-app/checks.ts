/** Finds the reasons for which a restore would stop halfway, while the app still serves. */

import { describeLoss, type Loss } from '../../../backup/losses.ts'
import type { SavedApp } from '../../../backup/one-app/saved-app.ts'
import type { UnpackedBackup } from '../../../backup/one-app/unpacked-backup.ts'
import { CliError } from '../../../base/cli-error.ts'
import { storedHashesOf } from '../../../model/images/stored-image.ts'
import { publishedPortsIn, publishedPortsOf } from '../../../model/network/published-ports.ts'
import type { Annotations } from '../../../model/objects.ts'
import { hostsOf } from '../../../model/routing/hosts.ts'
import { labelOf, overlaps } from '../../../model/settings/sections/published.ts'
import { restoringSetting } from '../../../model/settings/settings.ts'
import { databasesSince } from '../../../redis/databases.ts'
import { keyCountsIn, parseInfo } from '../../../redis/info.ts'
import type { FndClient } from '../../client.ts'
import { listApps, listFns, listTriggers } from '../../objects.ts'
import type { OpenedPoint } from '../point.ts'
import { findTakenHost, mountedVolumes } from './plan.ts'

export async function checkServer(client: FndClient): Promise<void> {
  const { role } = await client.request('GET /fnd/v1/whoami')
  if (role === 'admin') return
  throw new CliError('failed', `a restore needs the role admin, and this token has ${role}`)
}

/** What the app needs and the backup lacks, once its volumes have been fetched. */
export function findLoss(backup: UnpackedBackup, saved: SavedApp): Loss | undefined {
  const nameOf = (fnName: string) => `${saved.app.name}/${fnName}`
  const mounted = mountedVolumes(saved)
  const unsaved = mounted.find(({ snapshot }) => snapshot === undefined)
  if (unsaved) return { kind: 'volume', name: nameOf(unsaved.fnName), id: unsaved.id }
  return backup.losses().find(loss => {
    if (loss.kind === 'volume') return mounted.some(({ id }) => id === loss.id)
    if (loss.kind !== 'code') return loss.kind === 'redis' && saved.redis !== undefined
    return saved.fns.some(
      ({ fn }) =>
        nameOf(fn.name) === loss.name && storedHashesOf(fn).some(hash => hash === loss.hash),
    )
  })
}

export async function lossError(loss: Loss, point: OpenedPoint | undefined): Promise<CliError> {
  const causes = [...(point?.lostObjects.values() ?? [])].map(problem => `\n  ${problem}`)
  const time = await point?.findTimeWith(loss)
  const other = time ? `--at ${time} is the newest point with that` : 'no other point has that'
  const rest = `get the rest of this one with: fnd restore --data <dir>${point ? ' --incomplete' : ''}`
  return new CliError(
    'failed',
    `the backup lacks ${describeLoss(loss)}; nothing was changed${causes.join('')}`,
    { hint: point ? `${other}; ${rest}` : `use another backup, or ${rest}` },
  )
}

export function checkIsNotRestoring({ app }: SavedApp, alternative: string): void {
  if (!(restoringSetting in app.annotations)) return
  const message = `the backup was made during a restore of ${app.name}; nothing was changed`
  throw new CliError('failed', message, {
    hint: `${alternative}, or get the rest of this one with: fnd restore --data <dir>`,
  })
}

export function checkDatabases(client: FndClient, backup: UnpackedBackup, saved: SavedApp): void {
  if (client.clusterVersion >= databasesSince || saved.redis === undefined) return
  const info = parseInfo(backup.keysOf(saved.redis)?.(['INFO'], 0) ?? '')
  const other = keyCountsIn(info)
    .keys()
    .find(database => database !== 0)
  if (other === undefined) return
  const message = `the backup has keys in Redis database ${other}, which needs a newer fnd on every node; nothing was changed`
  throw new CliError('failed', message, { hint: 'upgrade the nodes; fnd nodes shows the versions' })
}

export async function checkHostsAreFree(client: FndClient, saved: SavedApp): Promise<void> {
  const wanted = saved.fns.flatMap(one => one.triggers.map(({ annotations }) => annotations))
  if (wanted.every(annotations => hostsOf(annotations).length === 0)) return
  const triggersByApp = new Map<string, Annotations[]>()
  for (const { id, name } of await listApps(client)) {
    const triggers = await listTriggers(client, id)
    triggersByApp.set(
      name,
      triggers.map(({ annotations }) => textsOf(annotations)),
    )
  }
  const own = triggersByApp.get(saved.app.name) ?? []
  triggersByApp.delete(saved.app.name)
  for (const [other, triggers] of triggersByApp) {
    const taken = findTakenHost(wanted, own, triggers)
    if (taken === undefined) continue
    throw new CliError('failed', `the app ${other} now has ${taken}; nothing was changed`, {
      hint: 'remove that host name from it, or restore a copy without host names by --as <name>',
    })
  }
}

/** The server would refuse such a port too, but only after the app has been stopped. */
export async function checkPortsAreFree(client: FndClient, saved: SavedApp): Promise<void> {
  const wanted = saved.fns.flatMap(({ fn }) => publishedPortsOf(fn))
  if (wanted.length === 0) return
  for (const app of (await listApps(client)).filter(({ name }) => name !== saved.app.name)) {
    for (const { name, annotations } of await listFns(client, app.id)) {
      const taken = publishedPortsIn(annotations).find(its =>
        wanted.some(one => overlaps(one, its)),
      )
      if (taken === undefined) continue
      const message = `${app.name}/${name} now publishes port ${labelOf(taken)}; nothing was changed`
      throw new CliError('failed', message, {
        hint: 'remove that port from it, or restore a copy without published ports by --as <name>',
      })
    }
  }
}

function textsOf(values: object = {}): Annotations {
  return Object.fromEntries(Object.entries(values).map(([key, one]) => [key, JSON.stringify(one)]))
}
