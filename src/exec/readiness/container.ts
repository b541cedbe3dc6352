/** Waits until a service's container is ready, using the signs that only a container gives. */

import type { Engine } from '../docker/daemon/engine.ts'
import type { Instance } from '../driver.ts'
import { Health } from './health.ts'
import { healthCheckOf, runHealthCommand } from './health-command.ts'
import { startInstance } from './instance.ts'
import { observerOf, openPortsOf, type Start, StartWatch } from './observe.ts'
import { hasSettled, runsOwnProgram } from './settled.ts'
import { StartWait } from './start-wait.ts'
import type { WebOptions } from './web.ts'

/** The last instance of a service with `any-port` that was ready on this node. */
interface Predecessor {
  readonly command: string
  servesHttp: boolean
  ports: readonly number[]
  /** Updates `servesHttp` and `ports`. Undefined once the instance stops. */
  refresh: (() => Promise<void>) | undefined
}

const pollMs = 200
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
  async start(start: Start, options: WebOptions): Promise<Instance> {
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
    using watch = new StartWatch(start, timeoutMs)
    const health =
      check &&
      new Health(check, {
        run: (command, ms, signal) =>
          runHealthCommand({ ...target, command, timeoutMs: ms, signal }),
        wait,
        progress: spec.progress,
        owner: spec.checkOwner,
        mayStillInstall: () => watch.mayStillInstall(),
        listensOnAnyPort: async () => (await openPortsOf(start, [])).length > 0,
      })
    const hasHealthCommand = check?.isOptional === false
    const instance = await startInstance(
      process,
      spec,
      { ...options, hasHealthCommand },
      {
        wait,
        // A container that was adopted long after its start skips the start's health check. It is
        // then stopped only after as many failures as it would have been without the restart of
        // fnd.
        health: hasHealthCommand && hasStartedLongAgo(start, wait) ? undefined : health,
        hasSpokenHttp: former ? former.servesHttp : undefined,
        settle: () => settle(start, wait, former, hasHealthCommand),
      },
    )
    if (spec.sharesPort) await this.#remember(start, instance)
    return health?.watch(instance, options.failedGraceMs) ?? instance
  }

  async #remember(start: Start, { tcp, servesHttp }: Instance): Promise<void> {
    const { fnId } = start.spec
    const update = async (): Promise<void> => {
      // A port that is also a private port may have been opened to visitors after the start.
      own.servesHttp ||= tcp?.speaksHttp === true
      const ports = await openPortsOf(start, own.ports)
      if (ports.length > 0) own.ports = ports
    }
    const own: Predecessor = {
      command: commandOf(start),
      servesHttp: servesHttp === true,
      ports: [],
      async refresh() {
        // A slow site may have begun to respond since the last periodic probe.
        if (tcp?.speaksHttp === false) await tcp.probeSilentPort?.()
        await update()
      },
    }
    // With a volume, the instance is gone before its successor starts, so it is read as it stops.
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

/**
 * Whether the container was adopted, and is older than the time that this start has left. Its
 * clients are waiting, so it is not checked like a new one.
 */
function hasStartedLongAgo({ process }: Start, wait: StartWait): boolean {
  const { isAdopted, createdMs } = process.sandboxed.container
  return isAdopted && Date.now() - createdMs > wait.leftMs
}

/** Waits until the container has settled, and returns the ports on which it listens. */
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
    const closed = formerPorts.find(port => !ports.includes(port))
    const ofPort = `port ${closed}, on which the instance before it listened`
    spec.progress?.waitFor({ what: closed === undefined ? 'it to listen or to settle' : ofPort })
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
