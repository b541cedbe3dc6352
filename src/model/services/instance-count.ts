/** The setting `instances`, which gives a service an exact number of them in the cluster. Pure. */
import { runsOnce } from '../images/service.ts'
import { hasPrivatePorts, opensAnyPort } from '../network/private-ports.ts'
import type { Annotations, Fn } from '../objects.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { annotationKeyOf, readSettings } from '../settings/setting.ts'
import { fnSettings } from '../settings/settings.ts'
import { mountsVolume } from '../volumes/volume-settings.ts'

export const instancesSetting = annotationKeyOf(functionSettings.service.instanceCount)

/** The command version from which instances are spread. Older nodes would not start their share. */
export const spreadSince = 13

/**
 * How many instances are spread over the nodes. Undefined if the service scales with its load, or
 * if its instances share one node: that of their volume, or the one that sees them all finish.
 */
export function spreadCountOf(fn: Pick<Fn, 'annotations'>): number | undefined {
  const { annotations } = fn
  if (!(instancesSetting in annotations) || mountsVolume(annotations) || runsOnce(fn))
    return undefined
  const { instanceCount, restart } = readSettings(functionSettings.service, annotations)
  const mayFinish = restart === 'on-failure' && opensAnyPort(fn)
  // The only instance of a service with private ports has stricter rules against a second one.
  return mayFinish || (instanceCount === 1 && hasPrivatePorts(fn)) ? undefined : instanceCount
}

/** Returns why other settings of a service without `any-port` contradict its count, if they do. */
export function countConflictOf(name: string, annotations: Annotations): string | undefined {
  const count = annotations[instancesSetting]
  if (count === undefined) return undefined
  const refusal = `${name} cannot have instances: ${count}, because`
  if (mountsVolume(annotations) && count !== '1')
    return `${refusal} it has a volume, which is on one node; for several there, use min_instances`
  const { instancesMin = 0, instancesMax, isAlwaysOn } = fnSettings(annotations)
  const others = [
    ...(instancesMin > 0 ? ['min_instances'] : []),
    ...(instancesMax === undefined ? [] : ['max_instances']),
    ...(isAlwaysOn === false ? ['always_on: false'] : []),
  ]
  if (others.length === 0) return undefined
  return (
    `${refusal} that is the exact number in the cluster, and it also has ` +
    `${others.join(' and ')}. Keep only one of them; the empty value "" removes a stored setting`
  )
}
