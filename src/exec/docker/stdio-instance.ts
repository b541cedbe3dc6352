/**
 * Instances that speak the older formats: a container whose stdin and stdout carry call after
 * call, or, for `default`, no container at all until a call comes, and then one for it alone.
 */

import type { ExchangeLimits } from '../../http/exchange.ts'
import type { Exit, FnSpec, Instance } from '../driver.ts'
import { Bridge } from './bridge.ts'
import type { Container } from './container.ts'
import { ContainerStdio, stdinOf } from './container-stdio.ts'
import type { Engine } from './engine.ts'
import { containerEnv } from './format-env.ts'
import { refusedStart } from './start.ts'
import { containerMemoryBytes } from './usage.ts'
import type { Workshop } from './workshop.ts'

export interface StdioPlace {
  readonly workshop: Workshop
  readonly spec: FnSpec
  readonly instanceId: string
  readonly image: string
  readonly limits: ExchangeLimits
  readonly engine: Engine
}

const bridgeGraceMs = 500

export async function startHotStdio(place: StdioPlace): Promise<Instance> {
  const { workshop, spec, instanceId, image } = place
  const stdio = new ContainerStdio()
  const env = containerEnv(spec)
  const container = await workshop.launch({
    spec,
    instanceId,
    containerId: instanceId,
    image,
    env,
    stdout: stdio,
  })
  let bridge: Bridge
  try {
    await container.learnPid()
    const streams = { stdin: stdinOf(container.stdin), stdout: stdio.stdout }
    bridge = new Bridge(spec, place.limits, { kind: 'hot', stdio: streams })
  } catch (cause) {
    await container.remove()
    throw cause
  }
  container.markServing()
  void bridge.broken.then(() => container.stop(bridgeGraceMs))
  const exited = container.gone.finally(() => bridge.dispose())
  return {
    id: instanceId,
    pid: container.pid ?? 0,
    connect: () => bridge,
    exited,
    stop: async graceMs => {
      await container.stop(graceMs)
      await exited
    },
    memoryBytes: () => containerMemoryBytes(container.pid),
    pause: () => container.pause(),
    resume: () => container.resume(),
  }
}

export function startColdStdio(place: StdioPlace): Instance {
  const { workshop, spec, instanceId, image, engine } = place
  const running = new Set<Container>()
  let calls = 0
  const run = async (env: Readonly<Record<string, string>>, signal: AbortSignal) => {
    calls += 1
    const stdio = new ContainerStdio()
    const containerId = `${instanceId}-${calls}`
    const order = { spec, instanceId, containerId, image, env, stdout: stdio }
    const container = await workshop.launch(order).catch((cause: unknown) => {
      throw refusedStart(cause, engine)
    })
    running.add(container)
    void container.gone.then(() => running.delete(container))
    if (signal.aborted) void container.remove()
    else signal.addEventListener('abort', () => void container.remove(), { once: true })
    return { stdin: stdinOf(container.stdin), stdout: stdio.stdout, exited: container.ended }
  }
  const bridge = new Bridge(spec, place.limits, { kind: 'cold', oneShot: { run } })
  const stopped = Promise.withResolvers<Exit>()
  const exited = stopped.promise.finally(() => bridge.dispose())
  return {
    id: instanceId,
    pid: 0,
    connect: () => bridge,
    exited,
    stop: async graceMs => {
      await Promise.all([...running].map(container => container.stop(graceMs)))
      stopped.resolve({ code: 0, signal: null, outOfMemory: false })
      await exited
    },
    memoryBytes: () => {
      const sizes = [...running].map(({ pid }) => containerMemoryBytes(pid) ?? 0)
      return sizes.reduce((sum, size) => sum + size, 0)
    },
  }
}
