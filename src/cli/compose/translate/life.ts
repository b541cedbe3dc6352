/** Translates what a file says about restarts, and about the order of an update. Pure. */
import { functionSettings } from '../../../model/settings/function-settings.ts'
import type { Value } from '../spec/value.ts'
import type { Fields } from './settings.ts'

export function restartPolicyOf(service: Value): Value | undefined {
  return service.get('deploy', 'restart_policy', 'condition') ?? service.get('restart')
}

export function lifeFields(service: Value): Fields {
  // `any` is the default of a `restart_policy` without a condition.
  const implied = service.get('deploy', 'restart_policy') === undefined ? 'no' : 'any'
  const policy = restartPolicyOf(service)?.text() || implied
  const stopsFirst = ['update_config', 'rollback_config'].some(key => hasStopFirst(service, key))
  return {
    restart: ['always', 'unless-stopped', 'any'].includes(policy) ? 'always' : 'on-failure',
    update_order: stopsFirst ? 'stop-first' : undefined,
  }
}

/** A mistake in these keys causes only a warning, because released versions ignored the keys. */
function hasStopFirst(service: Value, key: string): boolean {
  const { content } = service.get('deploy', key) ?? {}
  const order = content instanceof Map ? content.get('order') : undefined
  if (!order?.content) return false
  const error = functionSettings.service.updateOrder.type.check(order.content)
  if (error !== undefined) order.warn(`is ignored: it ${error}`)
  return order.content === 'stop-first'
}
