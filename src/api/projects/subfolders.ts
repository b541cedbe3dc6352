/** Gives new subfolders to the services that a stored step of a deploy does not restart. */

import { FndError } from '../../base/errors.ts'
import type { Fn } from '../../model/objects.ts'
import { volumeSettings } from '../../model/volumes/volume-settings.ts'
import { notice } from '../../model/warnings/notices.ts'
import type { WithAdminRequest } from '../admin.ts'

export interface SubfolderDeps {
  readonly addSubfolders: (fnId: string) => Promise<void>
}

/** Includes unchanged services, because an earlier deploy may have been interrupted. */
export async function addNewSubfolders(
  deps: WithAdminRequest<SubfolderDeps>,
  fns: readonly Fn[],
): Promise<void> {
  for (const { id, name, annotations } of fns) {
    if (volumeSettings(annotations).subfolders === undefined) continue
    try {
      await deps.addSubfolders(id)
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      const message = `${name} gets new subfolders only at its next start: ${error.message}`
      deps.adminRequest.addNotice(notice('subfolders-pending', message))
    }
  }
}
