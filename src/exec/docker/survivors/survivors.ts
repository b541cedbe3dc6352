/**
 * The containers that have outlived a crash or an upgrade of fnd, until each is adopted or stopped.
 *
 * They are listed once, when the daemon first responds. A container is adopted by the ordinary
 * start of an instance or a worker, which takes it instead of creating an equal one. So everything
 * above the launcher treats it like a new container. `node/survivors.ts` causes those starts, and
 * stops the containers that are no longer wanted.
 */

import type { ContainerInfo, ContainerInspectInfo } from 'dockerode'
import { Lanes } from '../../../base/serial.ts'
import type { FnSpec } from '../../driver.ts'
import type { Container } from '../container/container.ts'
import { fnLabel, instanceLabel, nodeLabel } from '../container/container-spec.ts'
import { hasExitedUnasked } from '../container/own-exit.ts'
import { isOperational } from '../daemon/failures.ts'
import type { KeptContainers } from '../kept/kept-containers.ts'
import type { Networks } from '../network/networks.ts'
import { readKeptOutput } from './kept-output.ts'
import { readServiceLabel, type ServiceLabel } from './label.ts'
import { stopOrphans } from './orphans.ts'
import { inspectIfPresent, mountsVolume, Survivor, type SurvivorDeps } from './survivor.ts'

export interface SurvivorsDeps extends SurvivorDeps {
  readonly nodeId: string
  readonly dataDir: string
  readonly networks: Networks
  readonly kept: KeptContainers
  /** Whether this process has created the container with this instance label. */
  readonly isOwn: (label: string) => boolean
  readonly onNotice: (detail: string) => void
}

const parallelMax = 4

export class Survivors {
  readonly #deps: SurvivorsDeps
  /** By Docker's id. */
  readonly #all = new Map<string, Survivor>()
  /** Docker's ids of the containers that have been looked at. */
  readonly #seen = new Set<string>()
  /** The instances that have exited with 0 before fnd could adopt them. */
  readonly #successes: { readonly version: string; readonly isUnasked: Promise<boolean> }[] = []
  readonly #found = Promise.withResolvers<void>()
  #finding: Promise<void> | undefined
  #isLeavingRunning = false

  constructor(deps: SurvivorsDeps) {
    this.#deps = deps
  }

  /** Resolves when the containers have been listed. Without a daemon, that is never. */
  get found(): Promise<void> {
    return this.#found.promise
  }

  list(): Survivor[] {
    return [...this.#all.values()]
  }

  has(containerId: string): boolean {
    return this.#all.has(containerId)
  }

  /** Whether a start of `web` or of this worker is likely to adopt a container. */
  hasProcess({ lastingKey }: FnSpec, process: string): boolean {
    return this.list().some(
      ({ label, isStopping }) =>
        !isStopping && label?.process === process && label.version === lastingKey,
    )
  }

  /** Lists the containers, unless that has been done. Rejects with `FndError` or `DockerError`. */
  find(): Promise<void> {
    this.#finding ??= this.#find().then(this.#found.resolve, cause => {
      this.#finding = undefined
      throw cause
    })
    return this.#finding
  }

  /**
   * Removes from the list a container that equals the one about to be created. Without one, it
   * stops those that the new one replaces, and waits for them if the two must not overlap.
   */
  async take(wanted: ServiceLabel, mayOverlap: boolean): Promise<Survivor | undefined> {
    await this.find()
    const siblings = this.list().filter(
      ({ label }) => label?.routeId === wanted.routeId && label.process === wanted.process,
    )
    const equal = siblings.find(
      ({ label, isStopping, container }) =>
        label?.version === wanted.version &&
        label.options === wanted.options &&
        !isStopping &&
        container.exit === undefined,
    )
    if (equal !== undefined) {
      this.#all.delete(equal.container.id)
      return equal
    }
    // During a rollout, the old version still has to serve.
    const replaced = siblings.filter(one => !mayOverlap || one.label?.version === wanted.version)
    if (replaced.some(one => !one.isStopping && one.label?.version === wanted.version))
      this.#deps.onNotice(
        `replacing a container of function ${wanted.fnId}: its options have changed`,
      )
    const stopped = Promise.all(replaced.map(one => one.stop()))
    if (!mayOverlap) await stopped
    return undefined
  }

  /**
   * Whether an instance of the spec has completed before fnd could adopt it. Each one is reported
   * once.
   */
  async takeCompleted({ lastingKey }: FnSpec): Promise<boolean> {
    await this.find()
    const at = this.#successes.findIndex(({ version }) => version === lastingKey)
    return at >= 0 && (await this.#successes.splice(at, 1)[0]?.isUnasked) === true
  }

  /** Returns the volume's containers that run one of `versions`, and stops its other writers. */
  async keepOnVolume(name: string, versions: readonly string[]): Promise<Survivor[]> {
    await this.find()
    const writers = this.list().filter(
      one => one.mountsVolume && (one.label?.volume ?? name) === name,
    )
    const kept = writers.filter(
      one => !one.isStopping && versions.includes(one.label?.version ?? ''),
    )
    await Promise.all(writers.filter(one => !kept.includes(one)).map(one => one.stop()))
    return kept
  }

  get isLeavingRunning(): boolean {
    return this.#isLeavingRunning
  }

  /** Protects the containers for the next process of fnd, including those that are found later. */
  leaveRunning(): void {
    this.#isLeavingRunning = true
    for (const { container, isStopping } of this.list()) if (!isStopping) container.leaveRunning()
  }

  async #find(): Promise<void> {
    const { engine, nodeId } = this.#deps
    // No volume opens and no service starts before `find` has resolved.
    await stopOrphans(this.#deps)
    const filters = { label: [`${nodeLabel}=${nodeId}`] }
    const listed = await engine.request(docker => docker.listContainers({ all: true, filters }))
    // The sweep of stray containers reports a server that is no daemon.
    if (!Array.isArray(listed)) return
    const lanes = new Lanes(parallelMax)
    const results = await Promise.allSettled(
      listed
        .filter(({ Id, Labels }) => fnLabel in Labels && !this.#seen.has(Id))
        .filter(({ Labels }) => !this.#deps.isOwn(Labels[instanceLabel] ?? ''))
        .map(one => lanes.run(() => this.#add(one, listed))),
    )
    for (const result of results) if (result.status === 'rejected') throw result.reason
  }

  async #addExited(
    { Id, State, Config }: ContainerInspectInfo,
    label: ServiceLabel,
    instanceId: string,
  ): Promise<void> {
    const { engine, resumeLog } = this.#deps
    // The container's last lines may say why it has exited.
    const kept = await readKeptOutput(engine, Id, Config.Tty)
    void resumeLog(label, instanceId, kept).then(log => log[Symbol.dispose]())
    if (State.ExitCode === 0) this.#recordSuccess(Id, label, Date.parse(State.FinishedAt))
  }

  #recordSuccess(id: string, { process, version }: ServiceLabel, exitedMs: number): void {
    if (process !== 'web') return
    this.#successes.push({ version, isUnasked: hasExitedUnasked(this.#deps.engine, id, exitedMs) })
  }

  async #add({ Id: id }: ContainerInfo, listed: readonly ContainerInfo[]): Promise<void> {
    const { engine, networks, kept, onNotice } = this.#deps
    const info = await inspectIfPresent(engine, id)
    if (info === undefined) return
    this.#seen.add(id)
    const { Labels, Env } = info.Config
    const instanceId = Labels[instanceLabel] ?? id
    const record = kept.recordOf(id)
    // A container that was started again runs a later version than its own label says.
    const label = record?.label ?? readServiceLabel(Labels)
    if (!info.State.Running && !info.State.Paused) {
      if (label !== undefined && !record?.hasEnded) await this.#addExited(info, label, instanceId)
      return
    }
    // The container of a function has nothing to save, and is removed as a stray.
    if (Env?.some(one => one.startsWith('FN_FORMAT=')) && !label && !mountsVolume(info)) return
    const mode = info.HostConfig.NetworkMode ?? ''
    const holder = listed.find(one => mode === `container:${one.Id}` && one.State === 'running')
    const network = networks.takeOver(mode, holder)
    kept.markInUse(id)
    const onStopped = (container: Container) => kept.onStopped(container)
    const survivor = new Survivor(this.#deps, { info, instanceId, label, network, onStopped })
    this.#all.set(id, survivor)
    const { container } = survivor
    // An abandoned container still runs, so it stays on the list, which the sweep of strays spares.
    void container.removed.then(
      () => !container.isAbandoned && this.#all.delete(id) && network.release(),
    )
    // The container may also exit between this listing and its adoption.
    void container.exited.then(({ code }) => {
      if (code === 0 && this.#all.has(id) && !survivor.isStopping && label !== undefined)
        this.#recordSuccess(id, label, Date.now())
    })
    const hasNetwork = holder !== undefined || !mode.startsWith('container:')
    const isAdoptable = label !== undefined && hasNetwork
    if (isAdoptable && this.#isLeavingRunning) container.leaveRunning()
    try {
      await survivor.attach()
      if (isAdoptable) return
    } catch (cause) {
      if (!isOperational(cause)) throw cause
      onNotice(`cannot adopt a container left by an earlier run: ${cause.message}`)
    }
    void survivor.stop()
  }
}
