/** Warns of the settings in a write that the server accepts, but that will do nothing. */
import { CliError } from '../base/cli-error.ts'
import { nearNames } from '../base/near.ts'
import type { BundleManifest } from '../model/manifests/manifest.ts'
import { whyNotOnNode } from '../model/manifests/on-node.ts'
import { functionSettings, ineffectiveSettings } from '../model/settings/function-settings.ts'
import { annotationKeyOf, type FnFacts } from '../model/settings/setting.ts'
import { isHttpUrl } from '../model/settings/setting-types.ts'
import type { FndClient } from './client.ts'
import { findApp, listFns } from './objects.ts'
import type { ShownAnnotations } from './output/schedule-text.ts'
import type { Session } from './session.ts'

export interface SettingsWrite {
  readonly app: string
  readonly name: string
  /** The function's annotations before the write. */
  readonly stored: ShownAnnotations | undefined
  readonly sent: ShownAnnotations | undefined
  /** The manifest of the function's code; undefined for an image. */
  readonly manifest: BundleManifest | undefined
  /** The `app/name` of the functions that the same command deploys. */
  readonly deployed?: readonly string[]
}

export async function warnOfSettings(session: Session, write: SettingsWrite): Promise<void> {
  const warnings = [...effectWarnings(write), ...(await destinationWarnings(session.client, write))]
  for (const text of warnings) session.terminal.note(`warning: ${write.app}/${write.name}: ${text}`)
}

/** Like `warnOfSettings`, for code that is on the server already. */
export async function warnOfUpdate(
  session: Session,
  image: string,
  write: Omit<SettingsWrite, 'manifest'>,
): Promise<void> {
  if (write.sent === undefined) return
  const hash = /^bundle:(.*)/.exec(image)?.[1]
  try {
    const bundle = hash
      ? await session.client.request('GET /fnd/v1/bundles/:hash', { hash })
      : undefined
    await warnOfSettings(session, { ...write, manifest: bundle?.manifest })
  } catch (error) {
    // The update has succeeded, and may name a bundle that is uploaded later.
    if (!(error instanceof CliError)) throw error
  }
}

function codeFacts(manifest: BundleManifest | undefined): Omit<FnFacts, 'annotations'> {
  if (manifest === undefined || manifest.kind === 'files')
    return { kind: 'image', processTypes: [] }
  if (manifest.kind === 'static' || manifest.kind === 'image') {
    return { kind: manifest.kind, processTypes: [] }
  }
  if (manifest.kind === 'service') {
    return { kind: 'service', processTypes: Object.keys(manifest.processes) }
  }
  const kind = manifest.writable ? 'directory' : 'function'
  return { kind, processTypes: [], whyNotOnNode: whyNotOnNode(manifest) }
}

function factsOf(manifest: BundleManifest | undefined, values: ShownAnnotations): FnFacts {
  const texts = Object.entries(values)
    .filter(([, value]) => (value ?? '') !== '')
    .map(([key, value]) => [key, JSON.stringify(value)])
  return { ...codeFacts(manifest), annotations: Object.fromEntries(texts) }
}

/** Covers the settings that the write names, and the stored ones whose effect it ends. */
export function effectWarnings({ stored = {}, sent = {}, manifest }: SettingsWrite): string[] {
  const before = ineffectiveSettings(factsOf(manifest, stored)).map(one => one.setting)
  return ineffectiveSettings(factsOf(manifest, { ...stored, ...sent }))
    .filter(({ setting }) => annotationKeyOf(setting) in sent || !before.includes(setting))
    .map(({ setting, reason }) => `${setting.name} has no effect: ${reason}`)
}

/** A missing destination is no error, because it may be deployed next. */
async function destinationWarnings(client: FndClient, write: SettingsWrite): Promise<string[]> {
  const { onSuccess, onFailure } = functionSettings.queue
  const warnings: string[] = []
  for (const setting of [onSuccess, onFailure]) {
    const target = write.sent?.[annotationKeyOf(setting)]
    if (typeof target !== 'string' || target === '' || isHttpUrl(target)) continue
    const [name = '', appName = write.app] = target.split('/').reverse()
    // An access token may not be allowed to look into another app.
    if (appName !== write.app && client.accessToken !== undefined) continue
    const app = await findApp(client, appName)
    const fns = app === undefined ? [] : await listFns(client, app.id)
    const known = new Set([...fns.map(fn => `${appName}/${fn.name}`), ...(write.deployed ?? [])])
    if (known.has(`${appName}/${name}`)) continue
    const names = [...known].flatMap(path => path.split(`${appName}/`)[1] ?? [])
    const [near] = nearNames(name, names)
    const fix = near === undefined ? 'deploy it before calls finish' : `did you mean ${near}?`
    warnings.push(`${setting.name}: there is no function ${appName}/${name}; ${fix}`)
  }
  return warnings
}
