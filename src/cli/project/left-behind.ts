/** What `--prune` costs a function that the project has dropped. To fnd, a rename is just that. */

import type { CliError } from '../../base/cli-error.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { PlacedMount, VolumeLayout } from '../../model/named-volumes/layout.ts'
import { namedMounts } from '../../model/settings/container-setting-types.ts'
import { layoutSetting } from '../../model/volumes/volume-settings.ts'
import type { WireFn } from '../../wire/objects.ts'
import type { FndClient } from '../client.ts'
import { anonymousVolumeName } from '../compose/mounts/volume-names.ts'
import { hasCode } from '../connection/server-errors.ts'
import { isDatabase, listSecrets, volumePathsOf } from '../objects.ts'
import type { ProjectFn } from './load.ts'

export interface LeftBehind {
  /** `app/name` */
  readonly function: string
  /** The names of its own secrets, which are deleted. */
  readonly secrets: readonly string[]
  /** The paths of its volume, which stays under its name. */
  readonly volumes: readonly string[]
  readonly is_database: boolean
}

export async function listLeftBehind(
  client: FndClient,
  app: string,
  dropped: readonly WireFn[],
): Promise<LeftBehind[]> {
  const all: LeftBehind[] = []
  for (const fn of dropped) {
    const { id, name, annotations } = fn
    const secrets = await listSecrets(client, { fn_id: id }).catch(error => {
      if (hasCode(error, 'path-not-found', 'fn-not-found')) return []
      throw error
    })
    // The other named volumes belong to the app, and so follow a rename.
    const ofImage = ownMountsOf(fn).map(({ target }) => target)
    const volumes = [...volumePathsOf(annotations), ...ofImage]
    if (secrets.length + volumes.length > 0)
      all.push({
        function: `${app}/${name}`,
        secrets: secrets.map(one => one.name),
        volumes,
        is_database: isDatabase(fn),
      })
  }
  return all
}

/** The volumes that are named after their service: its image's, and Compose's anonymous ones. */
function ownMountsOf({ name, annotations }: WireFn): PlacedMount[] {
  const { mounts = [] }: Partial<VolumeLayout> = Object(annotations?.[layoutSetting])
  return mounts.filter(one => one.isOfImage || one.name === anonymousVolumeName(name, one.target))
}

/** `wanted` is the whole project. Any of its new services may be a stored one under a new name. */
export function renameWarnings(stored: readonly WireFn[], wanted: readonly ProjectFn[]): string[] {
  const added = wanted
    .map(({ name }) => name)
    .filter(name => !stored.some(one => one.name === name))
  if (added.length === 0) return []
  const mounted = wanted.flatMap(
    ({ fields }) => namedMounts.read(String(fields.named_volumes ?? '')) ?? [],
  )
  return stored
    .filter(({ name }) => !wanted.some(one => one.name === name))
    .flatMap(fn =>
      ownMountsOf(fn)
        .filter(({ name }) => !mounted.some(one => one.name === name))
        .map(
          ({ name, target }) =>
            `warning: if ${fn.name} is now ${added.join(' or ')}, it starts without its data in ` +
            `${target}; to bring that along, mount the named volume ${name}:${target}`,
        ),
    )
}

/** `successor` is the `app/name` that may take its place, and has the secrets `present` already. */
export function describeLeftBehind(
  left: LeftBehind,
  successor: string,
  present: readonly string[],
): string[] {
  const { function: name, secrets, volumes } = left
  const missing = secrets.filter(secret => !present.includes(secret))
  const which = missing.length < secrets.length ? missing.join(', ') : 'each'
  const ofSecrets = [
    `removing ${name} deletes its secrets, which cannot be read back: ${secrets.join(', ')}`,
    missing.length === 0
      ? `  ${successor} has secrets of these names already`
      : `  if it is renamed, set ${which} for the new name: fnd secrets set ${successor} ${missing[0]}`,
  ]
  const ofVolumes = volumes.flatMap(path => [
    `removing ${name} leaves its volume ${path} behind; under a new name, a service starts empty`,
    // A copy would mix the files with those that the new server creates at its first start.
    left.is_database
      ? '  to move the data, keep both in the project, and copy it with a dump'
      : `  to move the files: fnd volumes cp ${shellWord(`${name}:${path}`)} <dir>, ` +
        `then fnd volumes cp <dir> ${successor}:${shellWord(path)} once it is deployed`,
  ])
  return [...(secrets.length > 0 ? ofSecrets : []), ...ofVolumes]
}

/** Without `--prune`, the old name keeps what was added by hand. `dropped` has `app/name`. */
export function withRenameHint(error: CliError, dropped: readonly string[]): CliError {
  // A host may belong to another app, and then pruning would only do harm.
  const owners = hasCode(error, 'trigger-host-exists')
    ? dropped.filter(path => error.message.includes(` ${path}/`))
    : dropped.filter(() => hasCode(error, 'trigger-source-exists'))
  if (owners.length === 0) return error
  const hint =
    `what the project no longer has (${owners.join(', ')}) keeps this address until a deploy ` +
    'with --prune removes it; fnd diff --prune first shows what that leaves behind'
  return error.with({ hint })
}
