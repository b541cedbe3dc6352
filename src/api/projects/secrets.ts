/**
 * Plans the secrets that a deploy brings. They are stored in the deploy's own log entry, so that a
 * service restarts only once.
 */

import { fileSecretPrefix } from '../../model/images/mounted-files.ts'
import type { Fn } from '../../model/objects.ts'
import { deployedSecretsKey, deployedSecretsOf } from '../../model/settings/settings.ts'
import type { SecretBox } from '../../store/secrets.ts'
import {
  ownerOfSecret,
  type PlannedFn,
  type SecretsCommand,
} from '../../store/state/kinds/secrets/secrets.ts'
import type { ProjectFn } from '../../wire/deploys.ts'
import type { AdminDeps } from '../admin.ts'
import { checkSecret, checkSecretCount } from '../functions/secrets.ts'

export interface SecretsDeps extends Pick<AdminDeps, 'state' | 'clock'> {
  readonly secrets: Pick<SecretBox, 'seal' | 'open'>
}

export interface SecretsPlan {
  readonly fn: PlannedFn
  readonly command: SecretsCommand
  /** A line for each changed secret, without its value. */
  readonly details: string[]
}

/** Records the names, so that a later deploy removes these and none that was set by hand. */
export function withSecretNames(wanted: ProjectFn): ProjectFn {
  if (wanted.secrets === undefined) return wanted
  const names = Object.keys(wanted.secrets).sort().join()
  return { ...wanted, annotations: { ...wanted.annotations, [deployedSecretsKey]: names } }
}

/** Undefined if the function's secrets already have the given values. Throws `FndError`. */
export function planSecrets(
  { state, clock, secrets: box }: SecretsDeps,
  values: ProjectFn['secrets'],
  fn: Fn,
  old: Fn | undefined,
): SecretsPlan | undefined {
  if (values === undefined) return undefined
  checkSecretCount(values)
  const scope = { appId: fn.appId, fnId: fn.id }
  const atMs = clock.nowMs()
  const rows = new Map(state.secrets(scope).map(row => [row.name, row]))
  const brought = deployedSecretsOf(old).filter(name => !name.startsWith(fileSecretPrefix))
  const unset = brought.filter(name => rows.has(name) && !Object.hasOwn(values, name))
  for (const name of unset) rows.delete(name)
  const details = unset.map(name => `secret ${name} removed`)
  const set = new Map<string, string>()
  for (const [name, value] of Object.entries(values)) {
    checkSecret(name, value, true)
    const [stored, owner] = [rows.get(name), ownerOfSecret(scope, name)]
    if (stored !== undefined && box.open(stored.sealed, owner) === value) continue
    const sealed = box.seal(value, owner)
    set.set(name, sealed)
    rows.set(name, { ...scope, name, sealed, updatedMs: atMs })
    details.push(`secret ${name} ${stored === undefined ? 'added' : 'changed'}`)
  }
  if (details.length === 0) return undefined
  return {
    fn: { ...fn, plannedSecrets: [...rows.values()].sort((a, b) => (a.name < b.name ? -1 : 1)) },
    command: { type: 'secrets.update', ...scope, atMs, set: Object.fromEntries(set), unset },
    details,
  }
}
