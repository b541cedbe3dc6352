/** IronFunctions' metrics: log lines with `name`, `value` and `type`, for `FND_LOG_METRICS`. */
import type { ErrorCode } from '../base/errors.ts'
import type { ActiveCall } from '../exec/calls/active-call.ts'
import { goDuration } from '../http/go-duration.ts'

export class MetricLines {
  readonly #format: 'json' | 'logfmt'
  readonly #write: (text: string) => void

  constructor(format: 'json' | 'logfmt', write: (text: string) => void) {
    this.#format = format
    this.#write = write
  }

  logFinished(call: ActiveCall, isSuccess: boolean): void {
    const { startMs, runMs } = call.phases(0)
    const app = `run.${call.spec.appName}`
    this.#emit(call, [`${app}.requests`, `${app}.${isSuccess ? 'succeeded' : 'error'}`], {
      ...waitTimes(app, call.waitMs(0)),
      [`${app}.time`]: startMs + runMs,
      'run.exec_time': startMs + runMs,
    })
  }

  /** In IronFunctions, `timeout` means that a call found no free slot, not that it ran too long. */
  logRejected(call: ActiveCall, code: ErrorCode): void {
    if (code === 'call-moved') return
    const app = `run.${call.spec.appName}`
    const outcome = code === 'busy' ? [`${app}.timeout`, 'queue.full'] : [`${app}.error`]
    // The longest waits end in a timeout. A queued call goes on waiting.
    const waitMs = code === 'busy' && !call.request.attempt ? call.waitMs(call.respondedMs) : 0
    this.#emit(call, [`${app}.requests`, ...outcome], waitMs < 1 ? {} : waitTimes(app, waitMs))
  }

  #emit({ id, spec }: ActiveCall, counts: string[], timesMs: Record<string, number>): void {
    const isJson = this.#format === 'json'
    const head = { time: new Date().toISOString(), level: 'info', app: spec.appName, call_id: id }
    // Go writes a duration to JSON as nanoseconds.
    const duration = (ms: number) => (isJson ? Math.round(ms * 1e6) : goDuration(ms))
    const lines = [
      ...counts.map(name => ({ name, type: 'count', value: 1 })),
      ...Object.entries(timesMs).map(([name, ms]) => ({ name, type: 'time', value: duration(ms) })),
    ].map(metric => (isJson ? JSON.stringify : logfmt)({ ...head, ...metric }))
    this.#write(`${lines.join('\n')}\n`)
  }
}

function waitTimes(app: string, waitMs: number): Record<string, number> {
  return { [`${app}.wait_time`]: waitMs, [`${app}.waittime`]: waitMs, 'run.wait_time': waitMs }
}

function logfmt(fields: object): string {
  const quoted = (text: string) => (/^[\w.-]+$/.test(text) ? text : JSON.stringify(text))
  return Object.entries(fields)
    .map(([key, value]) => `${key}=${quoted(String(value))}`)
    .join(' ')
}
