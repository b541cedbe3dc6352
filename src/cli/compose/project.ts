/** Translates a stack of Compose files into the project that a deploy takes. Pure. */

import { basename } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { countOf } from '../../base/format.ts'
import { isBelow } from '../../bundler/platform.ts'
import { listedPortsKey } from '../../model/network/tunnel-ports.ts'
import { mountText } from '../../model/settings/container-setting-types.ts'
import { functionSettings } from '../../model/settings/function-settings.ts'
import { printable } from '../output/terminal-text.ts'
import type { FuncFile } from '../project/format.ts'
import type { Project, ProjectFn } from '../project/load.ts'
import { checkKeys } from './check-keys.ts'
import { fileModesOf } from './mounts/modes.ts'
import { mountsOf, type ServiceMounts } from './mounts/mounts.ts'
import type { MountHistory } from './mounts/sources.ts'
import type { Stack } from './spec/stack.ts'
import type { Value } from './spec/value.ts'
import { plainDependenciesOf } from './translate/conditions.ts'
import { containerFields } from './translate/container.ts'
import { appExtension, serviceExtension } from './translate/extension.ts'
import { type ImageSource, imagesOf } from './translate/images.ts'
import { lifeFields } from './translate/life.ts'
import { networkFieldsOf } from './translate/networks.ts'
import { listedPortsOf, privateFields, proxyAdvice, publicFields } from './translate/ports.ts'
import { privilegeFields, refuseAccessLabels } from './translate/privileges.ts'
import { aliasesOf, dependenciesOf, isMeantToEnd, isPresumed } from './translate/relations.ts'
import {
  checkExtraHosts,
  checked,
  defaultFields,
  type Fields,
  healthFields,
  processFields,
  replicasOf,
  resourceFields,
} from './translate/settings.ts'
import { withStatedModes } from './translate/stated-modes.ts'
import { environmentOf, grantsOf } from './translate/variables.ts'

/** The annotation from which the next deploy learns which paths were uploaded. */
export const uploadsKey = 'fnd-deploy/uploads'

const jobTimeoutS = 3600
const refusalsShownMax = 50

/** The result is valid only if `stack.reading` has no refusals afterwards. */
export function projectOf(given: Stack, history: MountHistory): Project {
  const { name, file, root, reading } = given
  const idle = [...given.services].flatMap(([one, it]) =>
    replicasOf(it)?.text() === '0' ? one : [],
  )
  for (const one of idle) reading.notes.add(`${one}: left out, because it has 0 replicas`)
  const services = new Map([...given.services].filter(([one]) => !idle.includes(one)))
  const stack = { ...given, services }
  checkKeys(stack)
  if (services.size === 0 && reading.refusals.size === 0)
    root.refuse('has no active service; list one under services, or pass --profile')
  const [images, mounts] = [imagesOf(stack), mountsOf(stack, history)]
  const [dependencies, aliases] = [dependenciesOf(stack, idle), aliasesOf(stack)]
  const networks = networkFieldsOf(stack)
  const fns = [...services].map(([one, service]) =>
    fnOf(stack, one, service, {
      image: images.get(one) as ImageSource,
      mounts: mounts.get(one) as ServiceMounts,
      fields: {
        depends_on: dependencies.get(one)?.join(),
        ignore_health_of: plainDependenciesOf(service, dependencies.get(one)).join(),
        aliases: aliases.get(one)?.join(),
        ...networks.get(one),
      },
    }),
  )
  warnOfUploadedSecrets(stack, fns)
  return {
    name,
    file,
    stage: undefined,
    plainApp: stack.ownName,
    stageApps: new Map(),
    fields: { isolated: true, allow_from: [], ...appExtension(root) },
    listsFunctions: true,
    fns,
    isWhole: true,
    presumedJobs: fns
      .filter(fn => fn.fields.run_once && isPresumed(stack, fn.name))
      .map(fn => fn.name),
  }
}

/** What has been decided for all services together. */
interface Decided {
  readonly image: ImageSource
  readonly mounts: ServiceMounts
  readonly fields: Fields
}

function fnOf(stack: Stack, name: string, service: Value, decided: Decided): ProjectFn {
  const { image, mounts } = decided
  if (!/^[\w.-]{1,63}$/.test(name))
    service.refuse('needs a name of up to 63 letters, digits, _, . and -')
  checkExtraHosts(service)
  const own = serviceExtension(service)
  const { config, secrets } = environmentOf(stack, service)
  const grants = grantsOf(stack, service)
  const resources = resourceFields(service)
  const runsOnce = own.run_once ?? isMeantToEnd(stack, name, service)
  const advice = proxyAdvice(name, service)
  if (advice !== undefined) stack.reading.notes.add(advice)
  const volumes = mounts.volumes.map(mountText).sort().join()
  const files = [...mounts.files, ...grants.files]
  const localPaths = files.flatMap(({ source, target }) =>
    source === undefined ? [] : { source, target, ...mounts.volumeOptions[target] },
  )
  const modes = fileModesOf(stack, name, [...localPaths, ...grants.secretSources])
  const fields: Fields = {
    ...defaultFields,
    ...decided.fields,
    ...image.fields,
    ...processFields(service),
    ...containerFields(stack, service),
    ...privilegeFields(service),
    ...healthFields(service),
    ...resources,
    limit_memory: own.memory !== undefined || resources.limit_memory,
    ...(runsOnce ? { run_once: true, release_timeout: jobTimeoutS } : lifeFields(service)),
    config,
    named_volumes: checked(functionSettings.volume.namedMounts, service.get('volumes'), volumes),
    volume_options: sortedOrNone(mounts.volumeOptions),
    volume_subfolders: sortedOrNone(mounts.subfolders) as Fields['volume_subfolders'],
    tmpfs: [...new Set(mounts.tmpfs)].sort().join(),
    tmpfs_options: sortedOrNone(mounts.tmpfsOptions),
    files: files.length > 0 ? files : undefined,
    secret_files: Object.keys(grants.secretFiles).length > 0 ? grants.secretFiles : undefined,
    expects: { config: grants.external.map(one => ({ name: one, required: true })) },
    ...own,
    file_modes: sortedOrNone({
      ...mounts.folderModes,
      ...withStatedModes(modes, grants.modes),
      ...own.file_modes,
    }) as Fields['file_modes'],
    // A job may have inherited `ports` from the service whose image it uses.
    ...(runsOnce
      ? privateFields
      : publicFields(name, service, own, decided.fields.outbound === false)),
    annotations: {
      ...own.annotations,
      [uploadsKey]: mounts.uploads.sort().join(),
      [listedPortsKey]: runsOnce ? '' : listedPortsOf(service),
    },
  }
  if (fields.port !== undefined && !fields.private) refuseAccessLabels(service)
  const set = Object.entries(fields).filter(([, value]) => value !== undefined && value !== '')
  return {
    ...image,
    name,
    file: stack.file,
    dir: stack.dir,
    fields: Object.fromEntries(set) as FuncFile,
    secrets: { ...secrets, ...grants.secrets },
  }
}

/** Sorts the keys, so that reordering the file does not count as a change. */
function sortedOrNone<T>(map: Readonly<Record<string, T>>): Record<string, T> | undefined {
  const entries = Object.entries(map).sort(([a], [b]) => (a < b ? -1 : 1))
  return entries.length === 0 ? undefined : Object.fromEntries(entries)
}

function warnOfUploadedSecrets({ reading }: Stack, fns: readonly ProjectFn[]): void {
  const sources = fns.flatMap(({ fields }) => fields.files ?? []).flatMap(one => one.source ?? [])
  for (const path of reading.secretPaths) {
    const folder = sources.find(one => isBelow(path, one))
    // The upload itself warns of `.env`.
    if (folder === undefined || basename(path) === '.env') continue
    reading.notes.add(
      `warning: ${reading.shown(path)} is in the uploaded folder ${reading.shown(folder)}, ` +
        "which is not encrypted; move it, or make sure that the folder's .fndignore names it",
    )
  }
}

/** Undefined if nothing is refused. */
export function refusalOf({ file, reading }: Stack): CliError | undefined {
  const all = [...reading.refusals].sort(new Intl.Collator('en', { numeric: true }).compare)
  if (all.length === 0) return undefined
  const lines = all.slice(0, refusalsShownMax).map(printable)
  if (all.length > lines.length) lines.push(`and ${all.length - lines.length} more`)
  const head = `${file} cannot be deployed, for ${countOf(all.length, 'reason')}:`
  const hint = 'to leave the file as it is, name a second one that has "<key>: !reset null"'
  return new CliError('usage', [head, ...lines].join('\n  '), {
    files: [...reading.inputs],
    hint: all.some(one => one.includes(' is refused: ')) ? hint : undefined,
  })
}
