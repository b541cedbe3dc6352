/** A function with a volume or a private port runs only one version. */

import { FndError } from '../../base/errors.ts'
import { servicePolicyOf } from '../../exec/specs/service-policy.ts'
import { hasPrivatePorts } from '../../model/network/private-ports.ts'
import { hasVolume } from '../../model/volumes/volume-settings.ts'
import { notice } from '../../model/warnings/notices.ts'
import type { Command, ObjectCommand } from '../../store/state/commands.ts'
import { forWrittenFns, type Rule, type WrittenFn } from './rule.ts'

export const oneVersion: Rule = ({ fns }) => {
  for (const { after, steps } of fns) {
    if (after === undefined || !steps.some(splitsTraffic)) continue
    if (hasVolume(after)) throw new FndError('volume-one-version')
    if (hasPrivatePorts(after.fn)) throw new FndError('private-port-one-version')
  }
  return []
}

function splitsTraffic(step: Command): boolean {
  if (step.type === 'fn.deploy') return (step.percent ?? 100) < 100
  return step.type === 'fn.traffic' && step.shares.some(({ percent }) => percent % 100 !== 0)
}

export const endedCanary: Rule = forWrittenFns(change => {
  if (!starvesCanary(change)) return []
  const message =
    `warning: the canary of ${change.after.fn.name} has ended, because with a volume ` +
    'or a private port it runs only its current version'
  return [notice('canary-ended', message)]
})

/** The steps that end those canaries. The leader sets their time. */
export function endingSteps(written: readonly WrittenFn[]): ObjectCommand[] {
  const ids = written.filter(starvesCanary).map(({ after }) => after.fn.id)
  return ids.map(id => ({ type: 'fn.traffic', id, atMs: 0, shares: [] }))
}

/** A share that an older release has left must not come back when the volume is removed. */
function starvesCanary({ before, after }: WrittenFn): boolean {
  return (
    [before, after].some(one => one && !servicePolicyOf(one.fn, 'instance').allowsCanaries) &&
    after.canaries().length > 0
  )
}
