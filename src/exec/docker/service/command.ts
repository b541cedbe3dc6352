/** Presents a container as the running command of a service. */
import type { Exit, MeasuredProcess } from '../../driver.ts'
import type { OutputReceiver } from '../../process/child.ts'
import type { CommandInput } from '../../process/stdio.ts'
import type { RunningCommand } from '../../service/running.ts'
import type { Container } from '../container/container.ts'
import {
  containerCpuMs,
  containerHeldBytes,
  containerOutOfMemoryKills,
  containerPids,
} from '../resources/usage.ts'
import { stdinOf } from '../stdio/container-stdio.ts'

export class ContainerCommand implements RunningCommand, MeasuredProcess {
  readonly child: RunningCommand['child']
  readonly released: Promise<Exit>
  readonly hostname: string | undefined
  readonly input: CommandInput | undefined
  readonly container: Container
  #nodeMemory: string | undefined

  constructor(
    container: Container,
    hostname: string | undefined,
    deliverTo: (receiver: OutputReceiver) => void,
  ) {
    this.container = container
    this.hostname = hostname
    this.input = container.streams.stdin && inputOf(container)
    this.released = container.removed.then(exit =>
      this.#nodeMemory === undefined ? exit : { ...exit, nodeMemory: this.#nodeMemory },
    )
    this.child = {
      pid: container.pid ?? 0,
      exited: container.exited,
      get hasExited() {
        return container.exit !== undefined
      },
      deliverTo,
      kill: signal => void container.requestIfRunning(handle => handle.kill({ signal })),
    }
  }

  get stopReason(): string | undefined {
    return this.container.stopReason
  }

  set stopReason(reason: string | undefined) {
    this.container.stopReason = reason
  }

  stop(graceMs: number): Promise<void> {
    return this.container.stop(graceMs)
  }

  kill(): void {
    void this.container.remove()
  }

  endForNode(reason: string, graceMs: number): void {
    if (this.child.hasExited) return
    this.#nodeMemory = reason
    void this.stop(graceMs)
  }

  pids(): number[] {
    const { pid } = this.container
    return pid === undefined ? [] : containerPids(pid)
  }

  outOfMemoryKills(): number {
    return containerOutOfMemoryKills(this.container.pid)
  }

  heldBytes(): number | undefined {
    return containerHeldBytes(this.container.pid)
  }

  memoryBytes(): number | undefined {
    return this.heldBytes()
  }

  cpuMs(): number | undefined {
    return containerCpuMs(this.container.pid)
  }
}

function inputOf(container: Container): CommandInput {
  const stdin = stdinOf(container.streams.stdin)
  return {
    // A command that has closed its input is treated like one that does not read it.
    write: bytes => stdin.write(bytes).catch(() => undefined),
    end: () => stdin.end(),
    resize: ({ rows, columns }) =>
      void container.requestIfRunning(handle => handle.resize({ h: rows, w: columns })),
  }
}
