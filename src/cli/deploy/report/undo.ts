import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import type { WireApp } from '../../../wire/objects.ts'
import type { WireDeployRecord } from '../../../wire/versions.ts'
import type { FndClient } from '../../client.ts'
import { findApp } from '../../objects.ts'
import { judge, listServices } from '../../outcome/service-states.ts'
import { printable } from '../../output/terminal-text.ts'
import type { Session } from '../../session.ts'

/**
 * Tells what a failed deploy has put live and how to undo it, because its own error concerns only
 * the service `failedFn`. The caller must still hold the deploy lock.
 */
export async function noteHowToUndo(
  session: Session,
  name: string,
  failedFn?: string,
): Promise<void> {
  const { client, terminal } = session
  try {
    const app = client.deployId === undefined ? undefined : await findApp(client, name)
    if (app === undefined) return
    const { items } = await client.request('GET /fnd/v1/apps/:app_id/deploys', { app_id: app.id })
    const own = items.find(one => one.is_own)
    if (own === undefined) return
    const changed = own.functions.filter(one => one.changed)
    const live = await findLive(client, app, changed, failedFn)
    if (live.length > 0)
      terminal.note(printable(`a part of this deploy is live: ${live.join(', ')}`))
    if (items.every(one => one.incomplete)) return
    if (own.app_changed || changed.length > 1 || live.length > 0)
      terminal.note(
        `to undo all that this deploy has stored: fnd rollback ${shellWord(`${name}/`)}`,
      )
    const restore = restoreCommandOf(name, own)
    if (own.snapshots.length > 0) terminal.note(`if this deploy has damaged data: ${restore}`)
  } catch (error) {
    // The deploy's own error matters more, and says so if the server is gone.
    if (!(error instanceof CliError)) throw error
  }
}

/** Describes the changed functions that are removed, or whose change has taken effect. */
async function findLive(
  client: FndClient,
  app: WireApp,
  changed: WireDeployRecord['functions'],
  failedFn: string | undefined,
): Promise<string[]> {
  const { items } = await client.request('GET /fnd/v1/apps/:app_id/rollouts', { app_id: app.id })
  const services = (await listServices(client)).filter(one => one.app_id === app.id)
  const idle = services.filter(({ state }) => state === 'stopped' || state === 'finished')
  const notLive = new Set([
    failedFn,
    ...items.filter(({ state }) => state !== 'warming').map(({ fn }) => `${app.name}/${fn}`),
    ...[...idle, ...judge(services, 'running').failures].map(one => one.function),
  ])
  return changed.flatMap(({ name, version }) => {
    const path = `${app.name}/${name}`
    return notLive.has(path) ? [] : `${path} ${version === null ? 'is removed' : `v${version}`}`
  })
}

/** A failed deploy has no number of its own, so its command names the snapshots. */
export function restoreCommandOf(
  app: string,
  { kind, number, snapshots }: Pick<WireDeployRecord, 'kind' | 'number' | 'snapshots'>,
): string {
  const pairs = snapshots.map(one => `${one.volume.slice(app.length + 1)}=${one.number}`)
  const point =
    kind === 'unfinished' ? `--snapshots ${shellWord(pairs.join())}` : `--before-deploy ${number}`
  return `fnd volumes restore ${shellWord(app)} ${point}`
}
