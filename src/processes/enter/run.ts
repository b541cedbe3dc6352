/** Runs a command in a container of this node, for `fnd enter` or for a schedule. */
import { every } from '../../base/faults.ts'
import type { EnteredEnd } from '../../exec/docker/enter/command.ts'
import type { EnterOptions, ServiceContainer } from '../../exec/docker/enter/service-container.ts'
import { literalWordsOf } from '../../exec/docker/service/plan.ts'
import { withPipefail } from '../pipefail.ts'
import type { CommandResult, StartedCommand } from '../types.ts'
import { type ContainersDeps, refusalOf } from './containers.ts'

/** Half of the shortest idle timeout, so that an instance does not stop as idle under a command. */
const touchMs = 500

/**
 * Splits a command line into words. A line that needs no shell gets none, because the image may
 * have none.
 */
export function wordsOfLine(line: string): string[] {
  return literalWordsOf(line.trim()) ?? ['/bin/sh', '-c', withPipefail(line)]
}

/** Rejects with `FndError`. */
export async function runInside(
  deps: ContainersDeps,
  target: ServiceContainer,
  options: EnterOptions,
): Promise<StartedCommand> {
  using starting = new DisposableStack()
  const touch = (): void => deps.exec.runner.pool.touch(target.instanceId)
  touch()
  starting.use(every(deps.cluster.clock, 'keeping an entered instance', touchMs, touch))
  const command = await target.enter(options)
  const running = starting.move()
  const ended = command.ended
    .then(end => resultOf(deps, target, end))
    .finally(() => running.dispose())
  return { input: command.input, ended, stop: graceMs => command.stop(graceMs) }
}

function resultOf(deps: ContainersDeps, target: ServiceContainer, end: EnteredEnd): CommandResult {
  if (end.kind === 'exit')
    return { exit: { code: end.code, signal: null, outOfMemory: end.outOfMemory } }
  if (end.kind === 'lost') return { cutOff: `Docker has lost track of it: ${end.reason}` }
  const planned = whyStopped(deps, target)
  return { cutOff: planned ?? 'its container has ended', isPlanned: planned !== undefined }
}

/**
 * Says why fnd has stopped the container. Undefined if it has crashed or failed its checks, perhaps
 * because of the command.
 */
function whyStopped(
  { cluster, exec, isDraining }: ContainersDeps,
  { spec, container }: ServiceContainer,
): string | undefined {
  const route = cluster.store.routes.fnById(spec.fnId)
  if (route === undefined || refusalOf(route) !== undefined)
    return 'its service was stopped or deleted'
  if (container.stopReason !== undefined) return container.stopReason
  if (isDraining()) return 'its node is drained or stopping'
  const isChanging = route.rollout !== undefined && route.rollout.failure === undefined
  if (isChanging || exec.specs.of(route).key !== spec.key)
    return 'a deploy, restart or other change has replaced its container'
  return exec.volumes.admits(spec) ? undefined : exec.volumes.whyClosed(route)
}
