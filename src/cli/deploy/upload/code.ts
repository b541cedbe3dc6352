/** Gets a function's code onto the server, and completes its annotations. */

import { CliError } from '../../../base/cli-error.ts'
import { filesSetting } from '../../../model/images/mounted-files.ts'
import { layersSetting } from '../../../model/images/stored-image.ts'
import { anyPortSetting } from '../../../model/network/private-ports.ts'
import { imagePortsKey, tunnelPortsMax } from '../../../model/network/tunnel-ports.ts'
import type { Session } from '../../session.ts'
import { releaseBuild } from '../build/local-docker.ts'
import { checkStaysService, digestKey } from '../plan/conflicts.ts'
import { adoptSchedules } from '../plan/schedules.ts'
import { secretAdviceFor } from '../plan/secrets.ts'
import type { BuiltFn, DeployOptions, FnSource, Target, UploadedFn } from '../types.ts'
import { uploadBundle } from './bundle.ts'
import { inspectImage, provideImage } from './image.ts'
import { ImageVolumes } from './image-volumes.ts'

export async function buildAndUpload(
  session: Session,
  target: Target,
  { name, fields, isLabelled, build }: FnSource,
  options: DeployOptions,
): Promise<UploadedFn> {
  try {
    const built = await build()
    const { existing, sources, schedules } = built
    const stored = existing.fn?.annotations ?? {}
    const label = isLabelled ? `${name}: ` : ''
    const code = await upload(session, built, options)
    const adopted =
      schedules &&
      (await adoptSchedules(
        session,
        { ...schedules, stored, isProject: isLabelled },
        options,
        label,
      ))
    const files = await uploadMountedFiles(session, built, options)
    const annotations = { ...adopted, ...code.annotations, ...files }
    const ids = { storedId: existing.fn?.id, appId: existing.app?.id }
    const secretAdvice = secretAdviceFor(target, name, existing)
    return {
      ...code,
      ...ids,
      name,
      fields,
      stored,
      sources,
      annotations,
      secretAdvice,
      mountsNoFiles: built.mountedFiles === null,
    }
  } catch (cause) {
    if (!isLabelled || !(cause instanceof CliError)) throw cause
    throw cause.with({ message: `${name}: ${cause.message}` })
  }
}

/** Returns the annotation that names the uploaded files. */
async function uploadMountedFiles(
  session: Session,
  { existing, mountedFiles }: BuiltFn,
  { isDry = false }: DeployOptions,
): Promise<Record<string, string>> {
  if (mountedFiles === null && existing.fn?.annotations?.[filesSetting])
    return { [filesSetting]: '' }
  if (!mountedFiles) return {}
  const { uploadTree } = await import('./tree.ts')
  return { [filesSetting]: await uploadTree(session, mountedFiles, isDry) }
}

async function upload(
  session: Session,
  built: BuiltFn,
  options: DeployOptions,
): Promise<Pick<UploadedFn, 'image' | 'content' | 'imageMode' | 'annotations'>> {
  const { isDry } = options
  const { existing, code, annotations } = built
  if ('content' in code) {
    await checkStaysService(session.client, existing, code.content)
    return { ...code, image: await uploadBundle(session, code.content, isDry), annotations }
  }
  const { image, buildName, repeated, plan, transfer } = code
  await using _build = {
    [Symbol.asyncDispose]: async () => void (buildName && (await releaseBuild(buildName))),
  }
  const appId = existing.app?.id ?? ''
  const volumes = new ImageVolumes(session, built, options)
  const exposed: Record<string, string> = {}
  const onPorts = (ports: readonly number[]): void => {
    if (annotations[anyPortSetting] ?? existing.fn?.annotations?.[anyPortSetting])
      exposed[imagePortsKey] = ports.slice(0, tunnelPortsMax).join()
  }
  if (plan && !transfer && (volumes.areKept || volumes.mayBeKept) && !isDry) {
    const pull = buildName ? 'never' : (annotations['fnd.io/pull'] as string | undefined)
    await inspectImage(session, { appId, image, pull, plan, volumes, onPorts })
  }
  const pin =
    plan &&
    transfer &&
    (await provideImage(session, {
      ...transfer,
      appId,
      image,
      buildName,
      repeated,
      plan,
      volumes,
      onPorts,
    }))
  const pinned = {
    ...annotations,
    ...volumes.annotations,
    ...exposed,
    ...(pin && { [digestKey]: annotations[digestKey] ?? pin.digest }),
    ...(pin?.layers && { [layersSetting]: pin.layers }),
  }
  return { image, imageMode: plan?.mode, annotations: { ...pinned, ...plan?.annotations } }
}
