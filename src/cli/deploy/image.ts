/** Deploys a Docker image: it is pulled or stored, and the function is pinned to its digest. */

import { layersSetting } from '../../model/stored-image.ts'
import { fnFieldsFrom } from '../function-options.ts'
import { findApp, storedAnnotations } from '../objects.ts'
import type { Session } from '../session.ts'
import { type ImageChoices, planImage, removedCommands } from './build/image-mode.ts'
import { deployProvidedImage } from './function.ts'
import { annotationsOf } from './plan/conflicts.ts'
import type { Deployed, FnDeployOptions } from './types.ts'
import { provideImage } from './upload/image.ts'

/** What `fnd deploy --image --json` prints. */
export interface DeployedImage extends Deployed {
  readonly image: string
  /** The pinned digest; null with `--pull always`, which follows the tag. */
  readonly digest: string | null
}

export async function deployImage(
  session: Pick<Session, 'client' | 'terminal' | 'host'>,
  image: string,
  given: FnDeployOptions & ImageChoices & { readonly isBuilt?: boolean },
): Promise<DeployedImage> {
  const { client } = session
  // An app that does not exist yet has no credentials; it is created with the function.
  const app = await findApp(client, given.app)
  const { pull, isBuilt } = given
  const stored = await storedAnnotations(client, given.app, given.name)
  const plan = planImage(given, annotationsOf(fnFieldsFrom(given)), stored)
  const removed = removedCommands(plan, stored).join(', ')
  if (removed !== '')
    session.terminal.note(`warning: this deploy removes the commands that it omits: ${removed}`)
  const { digest: pin, layers } = await provideImage(session, {
    appId: app?.id ?? '',
    image,
    pull,
    isBuilt,
    plan,
  })
  const annotation = { ...given.annotation, [layersSetting]: layers }
  const options = layers === undefined ? given : { ...given, annotation }
  // `--pull always` follows the tag, so nothing is pinned.
  const digest = options.pull === 'always' ? null : pin
  return {
    ...(await deployProvidedImage(session, { image, digest }, plan, options)),
    image,
    digest,
  }
}
