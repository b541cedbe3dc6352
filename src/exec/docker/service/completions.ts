/** Reports the containers that have done their work. The restart tracker decides what follows. */
import { FndError } from '../../../base/errors.ts'
import { hasFailed, type StartSpec } from '../../driver.ts'
import { hasExitedUnasked } from '../container/own-exit.ts'
import type { Engine } from '../daemon/engine.ts'
import type { ImageInfo } from '../images/images.ts'
import type { Survivors } from '../survivors/survivors.ts'
import type { ContainerCommand } from './command.ts'
import { declaresNoPort, type ListeningServices } from './listening.ts'

export interface CompletionDeps {
  readonly engine: Engine
  readonly launcher: { readonly survivors: Survivors }
  readonly listening: ListeningServices
}

/**
 * Resolves after the container's exit, and after the call of `onCompleted` if the container has
 * completed.
 */
export async function watchForCompletion(
  { engine, listening }: CompletionDeps,
  spec: StartSpec,
  image: ImageInfo,
  command: ContainerCommand,
): Promise<void> {
  if (!declaresNoPort(spec)) return
  listening.watch(spec, image, command)
  const { container, released } = command
  if (hasFailed(await released) || container.wasAskedToStop) return
  if (listening.hasListened(spec.fnId)) return
  if (await hasExitedUnasked(engine, container.id, Date.now())) spec.onCompleted?.()
}

/** Ends a start with `FndError` if its container has completed while fnd was not running. */
export async function replayCompletion(
  { launcher, listening }: CompletionDeps,
  spec: StartSpec,
): Promise<void> {
  if (!declaresNoPort(spec) || !(await launcher.survivors.takeCompleted(spec))) return
  if (spec.service?.restart !== 'on-failure' || listening.hasListened(spec.fnId)) return
  spec.onCompleted?.()
  throw new FndError('init-failed', { detail: 'it exited with code 0 while fnd was not running' })
}
