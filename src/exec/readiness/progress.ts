/**
 * Records what one start waits for. The log, the status, the deploy and the start order of services
 * read it.
 */
import { contain } from '../../base/faults.ts'
import type { Address } from '../../base/parse/address.ts'
import { ReasonFilter, type StartStage, startStages } from '../../model/services/waiting-start.ts'

/** The fields of a spec that say whose start it is. */
type Subject = Readonly<Record<'key' | 'fnId' | 'fnName' | 'appId' | 'appName', string>>

export interface Condition {
  /** Completes the words "waiting for". */
  readonly what: string
  /** Set while a port does not take clients yet. */
  readonly port?: number
  /**
   * What the health command has printed. The text may hold secrets, so it is left out of `reason`.
   */
  readonly output?: string
}

export interface OpenPorts {
  readonly reachable: readonly number[]
  readonly onLoopback: readonly number[]
}

const logEveryMs = 1000
const portsShownMax = 16

export class StartProgress {
  readonly spec: Subject
  condition: Condition = { what: 'its code or image' }
  /** Undefined unless a container runs. */
  ports: OpenPorts | undefined
  /** Where a port of the process is reached. Undefined until the process runs. */
  addressOf: ((port: number) => Address | undefined) | undefined
  stage: StartStage = 'starting'
  hasEnded = false
  readonly #sinceMs = performance.now()
  readonly #onStarted: (() => void) | undefined

  constructor(spec: Subject, onStarted?: () => void) {
    this.spec = spec
    this.#onStarted = onStarted
  }

  get ageMs(): number {
    return Math.round(performance.now() - this.#sinceMs)
  }

  get reason(): string {
    return describeWait(this.condition, this.ports)
  }

  waitFor(condition: Condition): void {
    this.condition = condition
  }

  /** A stage is never taken back, because clients may have started on the strength of it. */
  reach(stage: StartStage): void {
    if (this.hasEnded || startStages.indexOf(stage) <= startStages.indexOf(this.stage)) return
    if (this.stage === 'starting') this.#onStarted?.()
    this.stage = stage
  }

  /** Logs each reason of a slow start once, until the result is disposed of. */
  logWhileWaiting(log: (text: string) => void): Disposable {
    const filter = new ReasonFilter()
    const check = (): void => {
      const { reason, condition } = this
      if (!filter.passes(reason, this.ageMs)) return
      log(condition.output ? `${reason}; the check printed: ${condition.output}` : reason)
    }
    const timer = setInterval(() => contain({ operation: 'logging a start' }, check), logEveryMs)
    return { [Symbol.dispose]: () => clearInterval(timer) }
  }
}

function describeWait({ what }: Condition, ports: OpenPorts | undefined): string {
  if (ports === undefined) return `waiting for ${what}`
  const open = [...ports.reachable, ...ports.onLoopback.map(port => `${port} (only on localhost)`)]
  return `waiting for ${what}; open ports: ${open.slice(0, portsShownMax).join(', ') || 'none'}`
}
