/**
 * Instances for the older formats: one persistent container whose stdin and stdout carry call after
 * call, or, for `default`, a new container for each call and none in between.
 */

import type { ExchangeLimits } from '../../../http/client/exchange.ts'
import type { Exit, Instance, StartSpec } from '../../driver.ts'
import type { Container } from '../container/container.ts'
import { toStartError } from '../container/start.ts'
import type { Engine } from '../daemon/engine.ts'
import type { ContainerLauncher } from '../launcher.ts'
import { containerMemoryBytes } from '../resources/usage.ts'
import { Bridge } from './bridge.ts'
import { ContainerStdio, stdinOf } from './container-stdio.ts'
import { containerEnv } from './format-env.ts'

export interface StdioInstanceOptions {
  readonly launcher: ContainerLauncher
  readonly spec: StartSpec
  readonly instanceId: string
  readonly image: string
  readonly limits: ExchangeLimits
  readonly engine: Engine
}

const bridgeGraceMs = 500

export async function startPersistentInstance(options: StdioInstanceOptions): Promise<Instance> {
  const { launcher, spec, instanceId, image } = options
  const stdio = new ContainerStdio()
  const env = containerEnv(spec)
  const container = await launcher.launch({
    spec,
    instanceId,
    containerId: instanceId,
    image,
    env,
    stdout: stdio,
  })
  let bridge: Bridge
  try {
    await container.fetchPid()
    const streams = { stdin: stdinOf(container.streams.stdin), stdout: stdio.stdout }
    const target = { kind: 'hot', stdio: streams, exited: container.exited } as const
    bridge = new Bridge(spec, options.limits, target)
  } catch (cause) {
    await container.remove()
    throw cause
  }
  container.streams.markServing()
  void bridge.broken.then(() => container.stop(bridgeGraceMs))
  const exited = container.removed.finally(() => bridge.dispose())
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

export function startPerCallInstance(options: StdioInstanceOptions): Instance {
  const { launcher, spec, instanceId, image, engine } = options
  const running = new Set<Container>()
  let calls = 0
  const run = async (env: Readonly<Record<string, string>>, signal: AbortSignal) => {
    calls += 1
    const stdio = new ContainerStdio()
    const containerId = `${instanceId}-${calls}`
    const request = { spec, instanceId, containerId, image, env, stdout: stdio }
    const container = await launcher.launch(request).catch((cause: unknown) => {
      throw toStartError(cause, engine)
    })
    running.add(container)
    void container.removed.then(() => running.delete(container))
    if (signal.aborted) void container.remove()
    else signal.addEventListener('abort', () => void container.remove(), { once: true })
    return {
      stdin: stdinOf(container.streams.stdin),
      stdout: stdio.stdout,
      exited: container.exited,
    }
  }
  const bridge = new Bridge(spec, options.limits, { kind: 'cold', oneShot: { run } })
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
