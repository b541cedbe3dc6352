/** The trigger that a function gets if its project lists none. */
import { FndError } from '../../base/errors.ts'
import type { Trial } from '../../exec/instances/trial.ts'
import type { Fn, Trigger } from '../../model/objects.ts'
import { asyncSetting } from '../../model/queue/retry-policy.ts'
import { methodsOverlap } from '../../model/routing/methods.ts'
import { schedulesOf } from '../../model/schedules/schedule.ts'
import type { Reads } from '../../store/state/state.ts'
import type { DeployInput, ProjectFn, ProjectInput } from '../../wire/deploys.ts'

/** A function name may contain characters that a trigger name may not. */
export function triggerNameOf({ name }: Pick<Fn, 'name'>): string {
  return name.replace(/[^\w-]/g, '-')
}

/**
 * Finds the stored trigger that remains the function's default trigger. Other triggers may have
 * been added by hand, as for a second domain. A function that specifies no path keeps its current
 * one, unless it is pruned.
 */
export function findKeptTrigger(
  { is_single: isSingle, prune }: ProjectInput,
  { name, source }: ProjectFn,
  stored: readonly Trigger[],
): Trigger | undefined {
  const own = stored.find(one => one.name === triggerNameOf({ name }))
  if (source === undefined) return prune ? undefined : (own ?? stored[0])
  if (!isSingle) return undefined
  return stored.find(one => addressOf(one.source) === addressOf(source)) ?? own
}

/**
 * Whether a function has schedules, and nothing asks for a URL. On Vercel and Cloudflare, code with
 * schedules has a URL too, unless it is a Worker without `fetch`.
 */
export function hasOnlySchedules(
  { annotations }: Fn,
  { source, host, has_trigger }: ProjectFn & Pick<DeployInput, 'has_trigger'>,
  trial: Pick<Trial, 'takesOnlyEvents'> | undefined,
): boolean {
  const schedules = schedulesOf(annotations)
  const isAsked =
    has_trigger ||
    source !== undefined ||
    Boolean(host?.length) ||
    annotations[asyncSetting] === 'true'
  if (schedules.length === 0 || isAsked) return false
  const hadUrl = schedules.some(
    ({ platform }) => platform === 'vercel' || platform === 'cloudflare',
  )
  return !hadUrl || trial?.takesOnlyEvents === true
}

export function widenToPrefix(source: string, servesHttp: boolean): string {
  return servesHttp && !source.endsWith('/*') ? `${source.replace(/\/$/, '')}/*` : source
}

/** Throws `FndError` if the trigger moves to the path or the prefix of another function. */
export function checkPathIsFree(state: Reads, trigger: Trigger): void {
  const address = addressOf(trigger.source)
  const old = state.trigger(trigger.id)
  if (old !== undefined && addressOf(old.source) === address) return
  const isTaken = [address, `${address}/`, `${address}/*`]
    .flatMap(source => state.triggersAt(trigger.appId, source))
    .some(one => one.fnId !== trigger.fnId && methodsOverlap(one.annotations, trigger.annotations))
  if (isTaken) throw new FndError('trigger-source-exists', { field: 'source' })
}

/** `/api` and `/api/*` count as the same address. */
function addressOf(source: string): string {
  return source.replace(/\/\*?$/, '')
}
