/** Checks that `instances` can take effect, and that no other setting contradicts it. */
import { FndError } from '../../base/errors.ts'
import { imageServiceOf, runsOnce } from '../../model/images/service.ts'
import { anyPortSetting } from '../../model/network/private-ports.ts'
import type { Fn } from '../../model/objects.ts'
import {
  countConflictOf,
  instancesSetting,
  spreadSince,
} from '../../model/services/instance-count.ts'
import { manifestOf } from '../objects/deployed-hosts.ts'
import { enforce, type Facts, forWrittenFns, isRollback, type Rule } from './rule.ts'

export const countsInstances: Rule = forWrittenFns((change, facts) => {
  const { wanted: fn } = change.after
  const count = fn.annotations[instancesSetting]
  // With `any-port`, the count has always overridden the other settings, and may share a volume.
  const hasAnyPort = fn.annotations[anyPortSetting] === 'true' && imageServiceOf(fn) !== undefined
  if (count === undefined || hasAnyPort) return []
  const isUpgrading = facts.state.clusterVersion() < spreadSince
  // fnd 0.9.0 has stored the setting without effect, and deploys that repeat it must go on.
  const isRepeated = isUpgrading && count === change.before?.wanted.annotations[instancesSetting]
  return enforce(change.after, isRepeated || isRollback(change), () => {
    const message = mayServeWeb(fn, facts)
      ? countConflictOf(fn.name, fn.annotations)
      : `${fn.name} cannot have instances, because it is no web service; use min_instances for a function, and processes for workers`
    if (message !== undefined)
      throw new FndError('invalid-field', { field: 'annotations', message })
    if (isUpgrading)
      throw new FndError('upgrade-pending', { detail: 'instances has no effect yet' })
  })
})

/** Code that this node has not fetched yet gets the benefit of the doubt. */
function mayServeWeb(fn: Fn, facts: Facts): boolean {
  const manifest = imageServiceOf(fn) ?? manifestOf(facts, fn)
  if (manifest === undefined) return fn.image.startsWith('bundle:')
  return manifest.kind === 'service' && 'web' in manifest.processes && !runsOnce(fn)
}
