/**
 * A deploy is planned and built before it has the lock. If its app has changed meanwhile, the
 * guards and decisions that read the app's state are repeated under the lock.
 */

import { filesSetting } from '../../../model/images/mounted-files.ts'
import { sourceHashKey } from '../../../model/images/stored-image.ts'
import type { FndClient } from '../../client.ts'
import { findApp, findExisting, listFns } from '../../objects.ts'
import type { Session } from '../../session.ts'
import type { DeployOptions, FnSource, Target, UploadedFn } from '../types.ts'
import { buildAndUpload } from '../upload/code.ts'
import { checkStaysService, digestKey } from './conflicts.ts'

/** Returns the target that `plan` makes, with the means to make it again. */
export async function planRepeatably(
  { client }: Session,
  app: string,
  plan: () => Promise<Target>,
): Promise<Target> {
  const basis = await readBasis(client, app)
  const replan = async () => ((await readBasis(client, app)) === basis ? undefined : plan())
  return { ...(await plan()), replan }
}

/** Equal texts mean that nothing which a guard reads has changed. */
async function readBasis(client: FndClient, name: string): Promise<string> {
  const app = name === '' ? undefined : await findApp(client, name)
  if (app === undefined) return ''
  const [fns, { items: records }] = await Promise.all([
    listFns(client, app.id),
    client.request('GET /fnd/v1/apps/:app_id/deploys', { app_id: app.id }),
  ])
  const changes = records.map(one => [one.number, one.functions, one.files, one.profiles])
  return JSON.stringify([app, fns, changes])
}

/** Call this under the lock. Throws `CliError` if a guard now refuses the deploy. */
export async function replanIfChanged(
  session: Session,
  first: Target,
  uploaded: readonly UploadedFn[],
  options: DeployOptions,
): Promise<[Target, readonly UploadedFn[]]> {
  const target = await first.replan?.()
  if (target === undefined) return [first, uploaded]
  const fns: UploadedFn[] = []
  for (const source of target.fns) {
    const isNamed = ({ name }: { readonly name: string }) => name === source.name
    const isSame = Bun.deepEquals(first.fns.find(isNamed)?.annotations, source.annotations)
    const kept = isSame ? uploaded.find(isNamed) : undefined
    fns.push(
      await (kept === undefined
        ? buildAndUpload(session, target, source, options)
        : withKeptCode(session, target, source, kept, options)),
    )
  }
  return [target, fns]
}

/** The code is not packed again, because the user may have edited the files during the wait. */
async function withKeptCode(
  session: Session,
  target: Target,
  source: FnSource,
  kept: UploadedFn,
  options: DeployOptions,
): Promise<UploadedFn> {
  const existing = await findExisting(session.client, { app: target.app.name, name: source.name })
  await source.checkAgain?.(existing)
  if (kept.content !== undefined) await checkStaysService(session.client, existing, kept.content)
  const isReadyImage = kept.content === undefined && !kept.annotations[sourceHashKey]
  if (!isReadyImage || existing.fn?.annotations?.[digestKey] === kept.stored[digestKey])
    return { ...kept, fields: source.fields }
  // A database keeps the image that it has, which must not be the one from before the other deploy.
  const fn = await buildAndUpload(session, target, source, options)
  const files = kept.annotations[filesSetting]
  return files ? { ...fn, annotations: { ...fn.annotations, [filesSetting]: files } } : fn
}
