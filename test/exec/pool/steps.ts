/** Applies a random step to the model of the pool, if an instance is in the right state. */

import type { Step } from './demands.ts'
import type { ModelInstance, World } from './world.ts'

export function takeStep(world: World, step: Step): void {
  const all = [...world.instances.values()]
  const pickOf = (list: ModelInstance[]) => list[step.pick % Math.max(1, list.length)]
  const starting = pickOf(all.filter(instance => instance.state === 'starting'))
  const resuming = pickOf(all.filter(instance => instance.state === 'resuming'))
  // The pause of a resuming instance may still be in progress.
  const mayPause = (state: string) => state === 'paused' || state === 'resuming'
  const pausing = pickOf(all.filter(instance => mayPause(instance.state)))
  const running = pickOf(all.filter(instance => instance.calls.length > 0))
  const late = world.formerIds[step.pick % Math.max(1, world.formerIds.length)]
  if (step.what === 'acquire') world.acquire(step.key)
  else if (step.what === 'tick') world.tick(step.pick)
  else if (step.what === 'cancel') world.cancel(step.pick)
  else if (step.what === 'observe') world.observe(step.pick)
  else if (step.what === 'retire') world.retire(step.key)
  else if (step.what === 'define') world.define(step.key)
  else if (step.what === 'ready' && starting) world.ready(starting, step.pick % 5 > 0)
  else if (step.what === 'resumed' && resuming) world.resumed(resuming)
  else if (step.what === 'resumeFailed' && resuming) world.resumeFailed(resuming)
  else if (step.what === 'pauseFailed' && pausing) world.pauseFailed(pausing)
  else if (step.what === 'failed' && starting) world.lose(starting, true)
  else if (step.what === 'fetch' && starting) world.fetch(starting)
  else if (step.what === 'keep' && running) world.release(running, step.pick, 'keep')
  else if (step.what === 'unfit' && running) world.release(running, step.pick, 'unfit')
  else if (step.what === 'gone' && all.length > 0) {
    const instance = pickOf(all)
    if (instance !== undefined) world.lose(instance, false)
  } else if (step.what === 'late' && late !== undefined) {
    world.pool.ready(late, world.nowMs)
    world.pool.failed(late, 'init-failed', undefined, world.nowMs)
    world.pool.resumed(late, world.nowMs)
    world.pool.resumeFailed(late, world.nowMs)
    world.pool.pauseFailed(late, world.nowMs)
    world.pool.release(late, 5, 'keep', world.nowMs)
    world.pool.gone(late, world.nowMs)
    world.settle()
  } else if (step.what === 'drain' && step.pick % 40 === 0) {
    world.isDraining = true
    world.pool.drain(world.nowMs)
    world.settle()
  }
}
