/** Starts the instance in a container, with the signs of readiness that only a container gives. */

import type { Engine } from '../docker/engine.ts'
import type { ImageInfo } from '../docker/images/images.ts'
import type { ContainerCommand } from '../docker/service/command.ts'
import { findBehindShell } from '../docker/service/shell.ts'
import type { Instance, StartSpec } from '../driver.ts'
import { listeners } from '../process/sockets/listeners.ts'
import type { ServiceProcess } from '../service/service-process.ts'
import { Health } from './health.ts'
import { healthCheckOf, runHealthCommand } from './health-command.ts'
import { accepts } from './protocol.ts'
import { hasSettled, type Observation, runsOwnProgram } from './settled.ts'
import { StartWait } from './start-wait.ts'
import { type InstanceOptions, startInstance } from './tcp.ts'

interface Start {
  readonly process: ServiceProcess<ContainerCommand>
  readonly spec: StartSpec
  readonly image: ImageInfo
}

/** The last instance of a service with `any-port` that was ready on this node. */
interface Predecessor {
  readonly command: string
  isApp: boolean
  ports: readonly number[]
  /** Updates `isApp` and `ports`. Undefined once it stops. */
  refresh: (() => Promise<void>) | undefined
}

const pollMs = 200
const busyShare = 0.05
/** From here on, the kernel may have chosen the port, which then differs at each start. */
const ephemeralFrom = 32_768
const probedPortsMax = 16
const predecessorsMax = 10_000
/** A rollout gives up soon after this time. */
const startPeriodMsMax = 600_000

export class ContainerReadiness {
  readonly #engine: Engine
  /** By function id. */
  readonly #predecessors = new Map<string, Predecessor>()

  constructor(engine: Engine) {
    this.#engine = engine
  }

  /** Rejects with `FndError`; the caller must then stop the process. */
  async start(start: Start, options: InstanceOptions): Promise<Instance> {
    const { process, spec, image } = start
    const { service = {} } = spec
    const check = healthCheckOf(service, image)
    const usesStartPeriod = check && !service.healthCommand && !service.startTimeoutS
    const periodMs = usesStartPeriod ? (image.healthCheck?.startPeriodS ?? 0) * 1000 : 0
    const timeoutMs = options.startTimeoutMs + Math.min(periodMs, startPeriodMsMax)
    const former = this.#predecessors.get(spec.fnId)
    // A probe of the predecessor must not use up the time of this start.
    await former?.refresh?.()
    const wait = new StartWait(process, timeoutMs, options.signal)
    const target = { engine: this.#engine, container: process.sandboxed.container }
    const health =
      check &&
      new Health(
        check,
        (ms, signal) =>
          runHealthCommand({ ...target, command: check.command, timeoutMs: ms, signal }),
        wait,
      )
    const hasHealthCommand = check?.isOptional === false
    const instance = await startInstance(process, spec, options, {
      wait,
      // Only as many failures as it would have survived without the restart of fnd may stop it.
      health: hasHealthCommand && hasStartedLongAgo(start, wait) ? undefined : health,
      hasSpokenHttp: former ? former.isApp : undefined,
      settle: () => settle(start, wait, former, hasHealthCommand),
    })
    if (spec.sharesPort) await this.#remember(start, instance)
    return health?.watch(instance, options.failedGraceMs) ?? instance
  }

  async #remember(start: Start, { tcp, isApp }: Instance): Promise<void> {
    const { fnId } = start.spec
    const update = async (): Promise<void> => {
      // A port that is in `tcp` too can have got its visitors after the start.
      own.isApp ||= tcp?.speaksHttp === true
      const ports = await openPortsOf(start, own.ports)
      if (ports.length > 0) own.ports = ports
    }
    const own: Predecessor = {
      command: commandOf(start),
      isApp: isApp === true,
      ports: [],
      async refresh() {
        // A slow site may have begun to respond since the last periodic probe.
        if (tcp?.speaksHttp === false) await tcp.probeSilentPort?.()
        await update()
      },
    }
    // With a volume, it is gone before its successor starts.
    tcp?.stopping.addEventListener('abort', () => {
      void update()
      own.refresh = undefined
    })
    this.#predecessors.delete(fnId)
    this.#predecessors.set(fnId, own)
    const [oldest = ''] = this.#predecessors.keys()
    if (this.#predecessors.size > predecessorsMax) this.#predecessors.delete(oldest)
    await update()
  }
}

/** It has outlived fnd, and its clients are waiting. */
function hasStartedLongAgo({ process }: Start, wait: StartWait): boolean {
  const { isAdopted, createdMs } = process.sandboxed.container
  return isAdopted && Date.now() - createdMs > wait.leftMs
}

/** Returns the ports on which it listens. */
async function settle(
  start: Start,
  wait: StartWait,
  former: Predecessor | undefined,
  hasHealthCommand: boolean,
): Promise<readonly number[]> {
  const { process, spec, image } = start
  const isSameCommand = former?.command === commandOf(start)
  const formerPorts = former?.ports ?? []
  const isKnownWorker = isSameCommand && formerPorts.length === 0
  const isLikelyServer =
    !isKnownWorker && image.ports.length > 0 && runsOwnProgram(spec.service ?? {}, image)
  if (hasStartedLongAgo(start, wait)) return openPortsOf(start, [])
  const mustListen = spec.isStandby === true && isSameCommand && !isKnownWorker && !hasHealthCommand
  const observe = observerOf(start)
  let ports: readonly number[] = []
  const isSettled = await wait.poll(async () => {
    ports = await openPortsOf(start, ports)
    return hasSettled({ formerPorts, isLikelyServer, hasHealthCommand, mustListen }, observe(ports))
  }, pollMs)
  await wait.checkAlive()
  const [missing] = ports.length > 0 ? [] : [...formerPorts, ...(isLikelyServer ? image.ports : [])]
  if (missing === undefined || (isSettled && hasHealthCommand)) return ports
  if (mustListen) {
    const reason =
      `it did not listen on port ${missing} ${wait.within}, as the version before it did; ` +
      'if it no longer should, give it a health_command'
    throw process.error('not-listening', reason)
  }
  process.note(`it does not listen on port ${missing}, and counts as started because it stays up`)
  return ports
}

function observerOf({ process }: Start): (ports: readonly number[]) => Observation {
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

/** It does not connect to a `known` port again, because MySQL would soon block this host. */
async function openPortsOf({ process, image }: Start, known: readonly number[]): Promise<number[]> {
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

function commandOf({ spec: { service = {} }, image }: Start): string {
  const { commands, args, entrypoint, entrypointArgs } = service
  return JSON.stringify([
    commands?.web,
    args,
    entrypoint,
    entrypointArgs,
    image.entrypoint,
    image.cmd,
  ])
}
