/** Warns of settings that a deploy has stored, but that will not do what their author means. */

import { commandsSetting } from '../../../model/images/service.ts'
import { findExisting } from '../../objects.ts'
import type { Session } from '../../session.ts'
import { warnOfSettings } from '../../setting-warnings.ts'
import { stagedScheduleWarnings } from '../plan/schedules.ts'
import type { DeployOptions, DeployResult, Target } from '../types.ts'

export async function warnOfResult(
  session: Session,
  { app: { name: app } }: Target,
  { fns, functions }: DeployResult,
  targets: readonly Target[],
  { prune }: DeployOptions,
): Promise<void> {
  const deployed = targets.flatMap(one => one.fns.map(({ name }) => `${one.app.name}/${name}`))
  for (const { name, stored, annotations, content, imageMode } of fns) {
    const result = functions.find(({ fn }) => fn === name)
    for (const text of result?.staged ? stagedScheduleWarnings(stored, annotations) : [])
      session.terminal.note(`${name}: ${text}`)
    // Only the server knows whether an image has turned out to be a web service.
    const now = result && imageMode && (await findExisting(session.client, { app, name })).fn
    const mode = now && { [commandsSetting]: now.annotations?.[commandsSetting] }
    const sent = { ...annotations, ...mode }
    const write = { app, name, stored: prune ? {} : stored, sent, deployed }
    await warnOfSettings(session, { ...write, manifest: content?.manifest })
  }
}
