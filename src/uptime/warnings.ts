/** Presents the states of services as warnings of `fnd status`. Pure. */
import type { Warning } from '../model/health.ts'
import { isTrouble, serviceName, serviceText } from '../model/services/state.ts'
import type { WireService } from '../wire/services.ts'

export function serviceWarnings(services: readonly WireService[]): Warning[] {
  return services.filter(isTrouble).map(one => ({ ...warningOf(one), subject: serviceName(one) }))
}

/**
 * One app's trouble must not stop a script that upgrades the nodes. The warnings about workers
 * change the exit code all the same, because they do so in released versions.
 */
function warningOf(one: WireService): Warning {
  const { type, state, hint = '' } = one
  const message = serviceText(one)
  if (type === 'web' || state === 'down') {
    return { code: 'service-down', message, hint, expected: true }
  }
  if (state === 'crashing') return { code: 'process-crashing', message, hint }
  return { code: 'process-unplaced', message, hint }
}
