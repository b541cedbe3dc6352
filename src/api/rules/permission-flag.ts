/** Refuses code that asks for Node's permission model, but would run on the embedded runtime. */

import { FndError } from '../../base/errors.ts'
import { nodeRangeOf } from '../../model/manifests/on-node.ts'
import { hasPermissionFlag, passesPermissionFlag } from '../../model/services/permission-flag.ts'
import type { AppState, FnState } from '../../store/state/transition.ts'
import { manifestOf } from '../objects/deployed-hosts.ts'
import { enforce, type Facts, isRollback, type Rule } from './rule.ts'
import { effectiveValueOf } from './variables.ts'

/** A function that ignores the flag already can still be changed in other ways than by a deploy. */
export const honoursPermissionFlag: Rule = (transition, facts) =>
  transition.fns.flatMap(change => {
    const { before, after } = change
    const place = findIgnoredFlag(transition.after, after, facts)
    if (after === undefined || place === undefined) return []
    const isDeployed = before?.wanted.image !== after.wanted.image
    if (!isDeployed && findIgnoredFlag(transition.before, before, facts) === place) return []
    return enforce(after, isRollback(change), () => {
      const message =
        `${after.fn.name} has --permission in ${place}, but would run on the embedded runtime, ` +
        'which ignores that flag; install Node and pass --runtime node, or remove the flag'
      throw new FndError('invalid-field', { field: 'annotations', message })
    })
  })

function findIgnoredFlag(
  app: AppState | undefined,
  state: FnState | undefined,
  facts: Facts,
): string | undefined {
  if (app === undefined || state === undefined) return undefined
  const { wanted } = state
  const manifest = manifestOf(facts, wanted)
  if (manifest?.kind !== 'service' && manifest?.kind !== 'module') return undefined
  if (nodeRangeOf(wanted, manifest) !== undefined) return undefined
  const options =
    effectiveValueOf(app, wanted.id, 'NODE_OPTIONS', facts) ?? manifest.env?.NODE_OPTIONS
  if (hasPermissionFlag(options ?? '')) return 'NODE_OPTIONS'
  if (manifest.kind !== 'service') return undefined
  // The command line of a release does not look for the flag.
  const [type] =
    Object.entries(manifest.processes).find(([, one]) => passesPermissionFlag(one)) ?? []
  return manifest.permissionFlagIn ?? (type && `its ${type} command`)
}
