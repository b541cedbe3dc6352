/** Observes instances: attributes their output to calls, and counts and logs their events. */
import type { FndError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { CutOff, InstanceEvent, InstanceObserver } from '../exec/observers.ts'
import type { CallOutput } from './local/output.ts'

type EndedCall = Extract<InstanceEvent, { kind: 'interrupted' | 'call-stopped' }>

const lateStartNote = 'stopped the instance, which did not start in time; raise --start-timeout'

export class InstanceWatch implements InstanceObserver {
  readonly #output: CallOutput
  readonly #log: Logger
  /** The instances that fnd has asked to stop, until they are gone. */
  readonly #stopping = new Set<string>()
  startsTotal = 0
  startFailuresTotal = 0
  evictionsTotal = 0
  /** A service has responded to the request that checks its start. */
  onFirstResponse: ((spec: FnSpec, status: number) => void) | undefined
  onEvent: ((event: InstanceEvent) => void) | undefined
  /** Not called for a start that fnd has cancelled. */
  onStartFailed: ((spec: FnSpec, error: FndError) => void) | undefined

  constructor(output: CallOutput, log: Logger) {
    this.#output = output
    this.#log = log
  }

  begin(instanceId: string, fnId: string, callId: string): void {
    this.#output.begin(instanceId, fnId, callId)
  }

  end(instanceId: string, callId: string): void {
    this.#output.end(instanceId, callId)
  }

  event(event: InstanceEvent): void {
    this.onEvent?.(event)
    const { instanceId, spec } = event
    const about = { instance: instanceId, app: spec.appName, fn: spec.fnName, fn_id: spec.fnId }
    switch (event.kind) {
      case 'starting':
        this.startsTotal += 1
        return
      case 'ready':
        this.#log.debug({ ...about, pid: event.pid, start_ms: event.startMs }, 'instance ready')
        if (event.status !== undefined) this.onFirstResponse?.(spec, event.status)
        return
      case 'waiting':
        return this.#warn(
          about,
          `the instance listens, and its start waits for the response to ${event.request}`,
        )
      case 'start-failed':
        this.#stopping.delete(instanceId)
        if (event.isCancelled) return this.#log.info(about, 'instance was stopped during its start')
        this.#log.warn({ ...about, reason: event.error.message }, 'instance failed to start')
        if (event.error.code === 'init-timeout' && !spec.isService)
          this.#output.note(instanceId, lateStartNote)
        this.startFailuresTotal += 1
        this.onStartFailed?.(spec, event.error)
        return
      case 'outage':
        if (event.reason === undefined) this.#log.info(about, 'instance responds again')
        else this.#log.warn({ ...about, reason: event.reason }, 'instance does not respond')
        return
      case 'unhealthy':
        if (event.reason === undefined) this.#log.info(about, 'instance is healthy again')
        else this.#log.warn({ ...about, reason: event.reason }, 'instance is unhealthy')
        return
      case 'paused':
      case 'resumed':
        this.#log.debug(about, `instance ${event.kind}`)
        return
      case 'pause-failed':
        this.#log.warn({ ...about, reason: event.error.message }, 'instance failed to pause')
        return
      case 'resume-failed':
        this.#log.warn({ ...about, reason: event.error.message }, 'instance failed to resume')
        return
      case 'stopping':
        this.#stopping.add(instanceId)
        if (event.why === 'evicted') this.evictionsTotal += 1
        this.#log.debug({ ...about, why: event.why }, 'stopping instance')
        return
      case 'cut-off':
        return this.#warn(about, describeCutOff(event.cutOff))
      case 'overdue':
        return this.#warn(about, describeOverdue(event.callId, event.isCancelled))
      case 'interrupted':
      case 'call-stopped':
        return this.#noteEndedCall(about, event)
      case 'out-of-files':
        return this.#warn(
          about,
          `the instance has reached its limit of ${event.limit} open files and accepts no ` +
            'connections; close unused files and sockets, or raise FND_MAX_OPEN_FILES',
        )
      case 'finished':
        this.#stopping.delete(instanceId)
        this.#log.info(about, 'instance finished')
        return this.#output.note(instanceId, 'the instance has finished: exit code 0')
      case 'gone':
        this.#log.debug({ ...about, reason: event.reason }, 'instance exited')
        return this.#noteExit(instanceId, spec, event.reason)
    }
  }

  #noteEndedCall(about: { readonly instance: string }, { kind, callId, reason }: EndedCall): void {
    if (kind === 'interrupted')
      return this.#warn(about, `interrupting the call ${callId}, because ${reason}`, callId)
    // Callers can cause this at will, so it stays out of the server's log.
    const text = `stopping the instance, because the call ${callId} ${reason}`
    this.#output.note(about.instance, text, callId)
  }

  #noteExit(instanceId: string, spec: FnSpec, reason: string): void {
    // A service is meant to stay up, so any exit that fnd has not asked for is worth a line.
    const mayBeRegular = this.#stopping.delete(instanceId) || !spec.isService
    if (mayBeRegular && stopReasons.test(reason)) return
    // The caller's error is Fn's, and names no cause.
    this.#output.note(instanceId, `the instance ended: ${reason}`)
  }

  /** Writes to the server's log and to the function's. */
  #warn(about: { readonly instance: string }, text: string, callId?: string): void {
    this.#log.warn(about, text)
    this.#output.note(about.instance, text, callId)
  }
}

/** How an instance ends when fnd stops it. */
const stopReasons = /^(SIGTERM|SIGKILL|exit code (0|137|143|null))$/

const cutOffReasons = {
  limit: 'raise --stop-timeout if it needs longer',
  memory: 'another instance needed its memory',
  shutdown: 'fnd is stopping, and FND_DRAIN_TIMEOUT has passed',
}

function describeOverdue(callId: string, isCancelled: boolean): string {
  const why = isCancelled
    ? 'was cancelled'
    : 'has exceeded its time limit; raise --async-timeout if it needs longer'
  return `replacing the instance to stop the queued call ${callId}, which ${why}`
}

function describeCutOff({ tasks, afterMs, cause }: CutOff): string {
  const time = `${Math.round(afterMs / 100) / 10} s`
  const what =
    tasks === 0
      ? `killed the instance ${time} after SIGTERM`
      : `stopped the instance after ${time} with unfinished handlers or waitUntil tasks (${tasks})`
  return `${what}; ${cutOffReasons[cause]}`
}
