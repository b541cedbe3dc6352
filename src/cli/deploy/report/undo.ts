import { CliError } from '../../../base/cli-error.ts'
import { shellWord } from '../../../base/shell-word.ts'
import type { WireDeployRecord } from '../../../wire/versions.ts'
import { findApp } from '../../objects.ts'
import type { Session } from '../../session.ts'

/**
 * Tells how to undo all of a failed deploy, whose own error concerns only one service. The caller
 * must still hold the deploy lock.
 */
export async function noteHowToUndo(session: Session, name: string): Promise<void> {
  const { client, terminal } = session
  try {
    const app = client.deployId === undefined ? undefined : await findApp(client, name)
    if (app === undefined) return
    const { items } = await client.request('GET /fnd/v1/apps/:app_id/deploys', { app_id: app.id })
    const own = items.find(one => one.is_own)
    if (own === undefined || items.every(one => one.incomplete)) return
    const changed = own.functions.filter(one => one.changed)
    if (own.app_changed || changed.length > 1)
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
