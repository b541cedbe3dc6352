/** Watches a container from outside while it starts: its ports, its CPU use and its shells. */
import { setTimeout as sleep } from 'node:timers/promises'
import { contain } from '../../base/faults.ts'
import type { ImageInfo } from '../docker/images/images.ts'
import type { ContainerCommand } from '../docker/service/command.ts'
import { findBehindShell, isShell } from '../docker/service/shell.ts'
import type { StartSpec } from '../driver.ts'
import { listeners, listeningPorts } from '../process/sockets/listeners.ts'
import type { ServiceProcess } from '../service/service-process.ts'
import type { OpenPorts } from './progress.ts'
import { accepts } from './protocol.ts'
import { busyShare, type Observation, runsOwnProgram } from './settled.ts'
import { mayStillInstall, stageOf, type UnreadyStart } from './stage.ts'

export interface Start {
  readonly process: ServiceProcess<ContainerCommand>
  readonly spec: StartSpec
  readonly image: ImageInfo
}

const watchEveryMs = 1000
/** From this number on, the kernel may have chosen the port, which then differs at each start. */
const ephemeralFrom = 32_768
const probedPortsMax = 16

/** Keeps the ports and the stage in a start's progress up to date, whatever the start waits for. */
export class StartWatch implements Disposable {
  readonly #start: Start
  readonly #ended = new AbortController()
  #last: UnreadyStart | undefined

  constructor(start: Start, timeoutMs: number) {
    this.#start = start
    contain({ operation: 'watching a start' }, () => this.#watch(timeoutMs))
  }

  mayStillInstall(): boolean {
    const { pid, sandboxed } = this.#start.process
    // A container whose processes fnd cannot see may run anything.
    const runsScript = pid === 0 || sandboxed.pids().some(isShell)
    return this.#last === undefined || mayStillInstall(this.#last, runsScript)
  }

  [Symbol.dispose](): void {
    this.#ended.abort()
  }

  async #watch(timeoutMs: number): Promise<void> {
    const start = this.#start
    const { progress, service = {} } = start.spec
    const { signal } = this.#ended
    const isLikelyServer = start.image.ports.length > 0 && runsOwnProgram(service, start.image)
    const observe = observerOf(start)
    while (await sleep(watchEveryMs, true, { signal }).catch(() => false)) {
      const ports = await openPortsOf(start, this.#last?.ports ?? [])
      const awaitsPort = progress?.condition.port !== undefined
      this.#last = { ...observe(ports), timeoutMs, isLikelyServer, awaitsPort }
      if (progress === undefined || start.process.sandboxed.child.hasExited) continue
      progress.ports = allPortsOf(start, ports)
      progress.reach(stageOf(this.#last))
    }
  }
}

function allPortsOf({ process }: Start, known: readonly number[]): OpenPorts {
  const outer = listeners(process.pid).flatMap(({ port, isLoopback }) => (isLoopback ? [] : port))
  const reachable = [...new Set([...known, ...outer])]
  // fnd has listeners of its own on the container's loopback.
  const own = [...new Set(listeningPorts(process.sandboxed.pids()))]
  return { reachable, onLoopback: own.filter(port => !reachable.includes(port)) }
}

export function observerOf({ process }: Start): (ports: readonly number[]) => Observation {
  const { sandboxed, pid } = process
  const startMs = performance.now()
  let [changedMs, busyMs, scriptMs] = [startMs, startMs, startMs]
  let last = { atMs: startMs, cpuMs: sandboxed.cpuMs() ?? 0, ports: '' }
  return ports => {
    const now = { atMs: performance.now(), cpuMs: sandboxed.cpuMs() ?? 0, ports: ports.join() }
    const isBusy = now.cpuMs - last.cpuMs > (now.atMs - last.atMs) * busyShare
    if (now.ports !== last.ports) changedMs = now.atMs
    // A frozen container only seems to be idle.
    if (isBusy || !sandboxed.container.isActive) busyMs = now.atMs
    if (pid !== 0 && findBehindShell(pid, 'SIGTERM').length > 0) scriptMs = now.atMs
    last = now
    return {
      ports,
      ageMs: now.atMs - startMs,
      stableMs: now.atMs - changedMs,
      idleMs: now.atMs - busyMs,
      sinceScriptMs: now.atMs - scriptMs,
    }
  }
}

/** A `known` port gets no second connection, because MySQL would soon block this host. */
export async function openPortsOf(
  { process, image }: Start,
  known: readonly number[],
): Promise<number[]> {
  const { hostname, child } = process.sandboxed
  if (hostname === undefined || child.hasExited) return []
  if (process.pid === 0) {
    const ports = image.ports.slice(0, probedPortsMax)
    const open = await Promise.all(
      ports.map(port => known.includes(port) || accepts({ hostname, port })),
    )
    return ports.filter((_, at) => open[at])
  }
  const ports = listeners(process.pid)
    .flatMap(({ port, isLoopback }) => (isLoopback ? [] : port))
    .filter(port => port < ephemeralFrom || image.ports.includes(port))
  return [...new Set(ports)].sort((a, b) => a - b)
}
