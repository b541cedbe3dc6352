/** Opens the access log if it is on; its code is loaded only then. */
import type { Logger } from '../base/log.ts'
import type { Config } from '../config/config.ts'
import type { Metrics } from '../metrics/metrics.ts'
import type { AccessLog } from './access-log.ts'

/** Throws `StartError`. */
export async function openAccessLog(
  config: Config,
  metrics: Metrics,
  log: Logger,
): Promise<AccessLog | undefined> {
  const target = config.logs.access
  const accessLog =
    target === undefined
      ? undefined
      : await (await import('./access-log.ts')).accessLogTo(target, config, log)
  metrics.add({
    name: 'fnd_access_log_dropped_total',
    samples: () => [{ value: accessLog?.droppedTotal ?? 0 }],
  })
  return accessLog
}
