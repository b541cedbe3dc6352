/** The step after a deploy that gives new subfolders to the services that it has not restarted. */

import { CliError } from '../../base/cli-error.ts'
import type { WireFn } from '../../wire/objects.ts'
import type { Project } from '../project/load.ts'
import type { Session } from '../session.ts'

/** Asks even if the list is unchanged, because an earlier deploy may have been interrupted. */
export async function addSubfolders(
  { client, terminal }: Session,
  { name: app, fns }: Project,
  stored: readonly WireFn[],
): Promise<void> {
  for (const { name: fn, fields } of fns) {
    if (!fields.volume_subfolders || !stored.some(one => one.name === fn)) continue
    try {
      await client.request('POST /fnd/v1/volumes/:app/:fn/subfolders', { app, fn })
    } catch (error) {
      if (!(error instanceof CliError)) throw error
      terminal.note(`warning: ${fn} gets new subfolders only at its next start: ${error.message}`)
    }
  }
}
