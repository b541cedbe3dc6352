/** Translates what a file says about restarts, and about the order of an update. Pure. */
import { functionSettings } from '../../../model/settings/function-settings.ts'
import type { Value } from '../spec/value.ts'
import { checked, type Fields } from './settings.ts'

export function restartPolicyOf(service: Value): Value | undefined {
  return service.get('deploy', 'restart_policy', 'condition') ?? service.get('restart')
}

export function lifeFields(service: Value): Fields {
  // `any` is the default of a `restart_policy` without a condition.
  const implied = service.get('deploy', 'restart_policy') === undefined ? 'no' : 'any'
  const policy = restartPolicyOf(service)?.text() || implied
  const orders = ['update_config', 'rollback_config'].map(key => orderOf(service, key))
  return {
    restart: ['always', 'unless-stopped', 'any'].includes(policy) ? 'always' : 'on-failure',
    update_order: orders.includes('stop-first') ? 'stop-first' : undefined,
  }
}

function orderOf(service: Value, key: string): string | undefined {
  const order = service.get('deploy', key, 'order')
  return checked(functionSettings.service.updateOrder, order, order?.text())
}
