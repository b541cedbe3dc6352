/** Removes the containers that have this node's label, but that nothing tracks or keeps. */

import type { ContainerInfo } from 'dockerode'
import { FndError } from '../../base/errors.ts'
import { Lanes } from '../../base/serial.ts'
import type { Container } from './container/container.ts'
import { fnLabel, instanceLabel, nodeLabel } from './container/container-spec.ts'
import { DockerError, type Engine } from './daemon/engine.ts'
import { isOperational } from './daemon/failures.ts'
import type { ContainerFiles } from './files/container-files.ts'
import type { KeptContainers } from './kept/kept-containers.ts'
import type { Networks } from './network/networks.ts'
import { mountsVolume } from './survivors/survivor.ts'
import type { Survivors } from './survivors/survivors.ts'

export interface StraysDeps {
  readonly engine: Engine
  readonly nodeId: string
  readonly networks: Networks
  readonly survivors: Survivors
  readonly kept: KeptContainers
  readonly files: ContainerFiles
  /** The launcher's containers, by their instance label. */
  readonly tracked: ReadonlyMap<string, Container | undefined>
  readonly onNotice: (detail: string) => void
}

/** Parallel removals; limited because the daemon has functions to start meanwhile. */
const removersMax = 4

export class Strays {
  readonly #deps: StraysDeps
  /** Stopped containers whose files a volume is about to get, by Docker's id. */
  readonly #held = new Map<string, Container>()
  /** Docker's ids of the containers that are left to the next run, and must not be killed. */
  readonly #abandoned = new Set<string>()

  constructor(deps: StraysDeps) {
    this.#deps = deps
  }

  /** For a container that the launcher no longer tracks. */
  spareIfNeeded(container: Container): void {
    if (container.isHeld && !container.isKept) this.#held.set(container.id, container)
    if (container.isAbandoned) this.#abandoned.add(container.id)
  }

  async deleteHeld(): Promise<void> {
    await Promise.all([...this.#held.values()].map(container => container.delete()))
  }

  async remove(): Promise<void> {
    const { engine, nodeId, survivors, kept, files, tracked, onNotice } = this.#deps
    try {
      await survivors.find()
      await kept.discardUnwanted()
      const withFiles = (await files.list()).filter(id => !tracked.has(id))
      const filters = { label: [`${nodeLabel}=${nodeId}`] }
      const listed = await engine.request(docker => docker.listContainers({ all: true, filters }))
      if (!Array.isArray(listed)) return onNotice(`${engine.address} is not a Docker daemon`)
      for (const [id, { isHeld }] of this.#held) if (!isHeld) this.#held.delete(id)
      const strays = this.#straysOf(listed).filter(one => !kept.has(one.Id) || isRunning(one))
      const staying = listed.filter(
        one => !strays.includes(one) || this.#abandoned.has(one.Id) || kept.has(one.Id),
      )
      const lanes = new Lanes(removersMax)
      const { apps = [], own = [] } = Object.groupBy(strays, one =>
        fnLabel in one.Labels ? 'apps' : 'own',
      )
      // podman refuses to remove a holder before the container that has joined its network.
      for (const group of [apps, own])
        await Promise.all(group.map(({ Id }) => lanes.run(() => this.removeOne(Id))))
      for (const id of withFiles)
        if (!staying.some(one => one.Labels[instanceLabel] === id)) await files.remove(id)
    } catch (cause) {
      // The daemon is unreachable; the sweep runs again when it is back.
      if (!isOperational(cause)) throw cause
      if (cause instanceof DockerError) onNotice(`cannot list containers: ${cause.message}`)
    }
  }

  /** Rejects with `FndError` unless the daemon confirms that no stray mounts a volume. */
  async removeThoseWithVolumes(): Promise<void> {
    const { engine, nodeId } = this.#deps
    const filters = { label: [`${nodeLabel}=${nodeId}`] }
    for (let round = 0; round < 3; round++) {
      const running = await engine.request(docker => docker.listContainers({ filters }))
      const strays = this.#straysOf(running).filter(mountsVolume)
      if (strays.length === 0) return
      for (const { Id } of strays) await this.removeOne(Id)
    }
    throw new FndError('docker-unavailable', { detail: 'a container with a volume does not stop' })
  }

  /** A kept container is only killed. It still runs if the daemon did not respond to its stop. */
  async removeOne(id: string): Promise<void> {
    const { engine, kept, onNotice } = this.#deps
    const isKept = kept.isKept(id)
    if (this.#abandoned.has(id) || (kept.has(id) && !isKept)) return
    try {
      await engine.request(docker => {
        const container = docker.getContainer(id)
        return isKept ? container.kill() : container.remove({ force: true, v: true })
      })
    } catch (cause) {
      // 404 and 409: the container is gone or being removed. The next sweep retries the others.
      if (!(cause instanceof DockerError)) throw cause
      if ([404, 409].includes(cause.statusCode)) return
      onNotice(`cannot remove a container left by an earlier run: ${cause.message}`)
    }
  }

  #straysOf(listed: readonly ContainerInfo[]): ContainerInfo[] {
    const { tracked, survivors, networks } = this.#deps
    // A container that was adopted or started again has the label of its first instance.
    const ids = new Set(Array.from(tracked.values(), container => container?.id))
    return listed.filter(({ Id, Labels }) => {
      if (ids.has(Id) || survivors.has(Id) || this.#held.has(Id)) return false
      const label = Labels[instanceLabel] ?? ''
      return !tracked.has(label) && !networks.known.has(label)
    })
  }
}

function isRunning({ State }: ContainerInfo): boolean {
  return State === 'running' || State === 'paused'
}
