/** Opens the log of each process that starts. */
import type { StartLogs } from '../exec/start/steps.ts'
import type { CallOutput } from './local/output.ts'
import type { SyslogSender } from './syslog/sender.ts'

export function startLogsOf(output: CallOutput, syslog: Pick<SyslogSender, 'copyFor'>): StartLogs {
  return {
    open(id, spec, callId) {
      // The instances of a function are all alike, so their lines name no process.
      const process = spec.isService || spec.purpose !== 'instance' ? spec.process : undefined
      output.open(id, { ...spec, process }, syslog.copyFor(spec, id))
      if (callId !== undefined) output.begin(id, spec.fnId, callId)
      return { [Symbol.dispose]: () => output.close(id) }
    },
    openTrial: (id, spec, hasFailed) => output.openTrial(id, spec, hasFailed),
  }
}
