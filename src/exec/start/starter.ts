/**
 * Starts every process of an app: instances, trials, workers, and commands of a deploy, a schedule
 * or `fnd exec`. Each goes through the list of `steps.ts`, and then to its driver.
 */
import { FndError } from '../../base/errors.ts'
import { processTypeOf } from '../../model/services/process-name.ts'
import type { Driver, FnSpec, Instance, StartSpec } from '../driver.ts'
import type { VolumeMount } from '../files/volume.ts'
import type { Reservation } from '../memory/node-memory.ts'
import { type Policy, type Purpose, policyOf } from '../policy.ts'
import { StartProgress } from '../readiness/progress.ts'
import type { CommandOptions } from '../service/running.ts'
import type { ServiceProcess } from '../service/service-process.ts'

export interface ServiceDriver extends Driver {
  /** Starts a process type of a web service, without a port. Rejects with `FndError`. */
  startCommand(spec: StartSpec, type: string, options: CommandOptions): Promise<ServiceProcess>
}

export interface StartRequest {
  readonly spec: FnSpec
  readonly purpose: Purpose
  /** The id under which the process's output is logged. */
  readonly id: string
  /** `web`, a worker's name such as `worker.1`, `release`, `exec`, or `command` for a schedule. */
  readonly process: string
  /** The call under which all output of the process is logged. */
  readonly callId?: string
  /** A trial that only detects an image's mode. Every web service fails it, so it is not logged. */
  readonly isProbe?: boolean
  /** Cancels the waits of the start. */
  readonly signal: AbortSignal
  /** Memory that the caller holds for the process. If absent, a command reserves its own. */
  readonly reservation?: Reservation | undefined
  /** How long a command may wait for memory. `onWait` gets a line for its caller. */
  readonly memoryWait?: { readonly timeoutMs: number; readonly onWait: (line: string) => void }
  /** Replaces the ordinary access to the function's volume. */
  readonly mount?: VolumeMount | undefined
  /** The hosts of a deploy that is being tried, which replace the stored ones. */
  readonly hosts?: readonly string[] | undefined
  /** A trial fails with a 5xx that the serving version does not have. */
  readonly isCompared?: boolean | undefined
  /** Called when the steps that may wait for minutes are over. */
  readonly onPrepared?: () => void
  /** Called if a service runs without becoming ready, and so may be waiting for another start. */
  readonly onStarted?: () => void
  readonly onCompleted?: StartSpec['onCompleted']
  readonly onUnanswered?: StartSpec['onUnanswered']
  readonly checkOwner?: StartSpec['checkOwner']
}

export interface Start {
  readonly request: StartRequest
  readonly policy: Policy
  readonly driver: Driver
  /** Disposed of when the start fails, or else when the process has exited. */
  readonly resources: DisposableStack
  /** False while the process starts, and after its start has failed. */
  readonly hasStarted: boolean
}

export interface Step {
  /** The step may wait for minutes. Steps with this flag run first. */
  readonly isWait?: true
  /** The step runs again when the container of a trial goes on as an instance. */
  readonly runsAtTakeOver?: true
  /** Returns the spec with what the step adds. Rejects with `FndError`. */
  run(spec: StartSpec, start: Start): StartSpec | Promise<StartSpec>
}

type Launch<T> = (driver: ServiceDriver, spec: StartSpec) => Promise<T>

/** The methods that start a process reject with `FndError`, and then leave nothing behind. */
export class Starter {
  readonly #drivers: readonly ServiceDriver[]
  readonly #steps: readonly Step[]
  readonly #underWay = new Set<StartProgress>()

  constructor(drivers: readonly ServiceDriver[], steps: readonly Step[]) {
    this.#drivers = drivers
    this.#steps = steps
  }

  /** Resolves when the instance accepts calls. */
  startInstance(request: StartRequest): Promise<Instance> {
    return this.#start(request, (driver, spec) =>
      driver.start({ ...spec, onCompleted: request.onCompleted }, request.id, request.signal),
    )
  }

  /** Lets the container of a trial go on as an instance. */
  takeOver(request: StartRequest, kept: Instance): Promise<Instance> {
    const steps = this.#steps.filter(step => step.runsAtTakeOver)
    return this.#start(request, () => Promise.resolve(kept), steps)
  }

  /** Starts a process that has no port. */
  startCommand(
    request: StartRequest,
    options: Omit<CommandOptions, 'id'> = {},
  ): Promise<ServiceProcess> {
    const { id, process } = request
    const env = { FND_PROCESS: process, ...options.env }
    return this.#start(request, (driver, spec) =>
      driver.startCommand(spec, processTypeOf(process), { ...options, id, env }),
    )
  }

  /** Describes the download that a start of this spec waits for, if there is one. */
  describeFetch(spec: FnSpec): string | undefined {
    return this.#driverOf(spec)?.describeFetch?.(spec)
  }

  /** The starts of services that have not ended, oldest first. */
  underWay(): StartProgress[] {
    return [...this.#underWay]
  }

  #track(request: StartRequest, starting: DisposableStack): StartProgress | undefined {
    const { spec, process, purpose, onStarted } = request
    const runsOnce = purpose === 'release' && spec.service?.runsOnce
    if (!spec.isService || !(process === 'web' || runsOnce)) return undefined
    const progress = new StartProgress(spec, onStarted)
    this.#underWay.add(progress)
    return starting.adopt(progress, () => {
      progress.hasEnded = true
      this.#underWay.delete(progress)
    })
  }

  #driverOf({ image }: FnSpec): ServiceDriver | undefined {
    return this.#drivers.find(one => one.takes(image))
  }

  async #start<T extends { readonly exited: Promise<unknown> }>(
    request: StartRequest,
    launch: Launch<T>,
    steps: readonly Step[] = this.#steps,
  ): Promise<T> {
    const { purpose, process, onUnanswered, checkOwner } = request
    const driver = this.#driverOf(request.spec)
    if (driver === undefined) {
      const detail = `'${request.spec.image}': no driver on this node runs such images`
      throw new FndError('image-driver-missing', { detail })
    }
    using resources = new DisposableStack()
    const policy = policyOf(request.spec, purpose)
    const start = { request, driver, resources, policy, hasStarted: false }
    using starting = new DisposableStack()
    const progress = this.#track(request, starting)
    let spec: StartSpec = { ...request.spec, purpose, process, progress, onUnanswered, checkOwner }
    for (const step of steps) if (step.isWait) spec = await step.run(spec, start)
    // A shutdown does not wait for a start that it has cancelled during these steps.
    if (purpose === 'instance' && request.signal.aborted)
      throw new FndError('init-failed', { detail: 'the start was cancelled' })
    request.onPrepared?.()
    progress?.waitFor({ what: 'its process to be created' })
    for (const step of steps) if (!step.isWait) spec = await step.run(spec, start)
    const started = await launch(driver, spec)
    start.hasStarted = true
    const held = resources.move()
    const release = () => held.dispose()
    void started.exited.then(release, release)
    return started
  }
}
