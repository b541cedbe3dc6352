/**
 * The label by which a later process of fnd recognizes the container of a service. Later releases
 * read it, so its fields must keep their names and meanings. Pure.
 */
import { createHash } from 'node:crypto'
import type { ContainerCreateOptions } from 'dockerode'
import * as is from '../../../base/shape.ts'
import { stopTimeoutMsOf } from '../../../model/settings/settings.ts'
import { type ContainerPlan, createOptions, fnLabel } from '../container/container-spec.ts'

const labelName = 'fnd.io/service'

export const isServiceLabel = is.object({
  fnId: is.text,
  /** The id of the function, or of its version that gets a share of the traffic. */
  routeId: is.text,
  /** `web`, or the name of a worker. */
  process: is.text,
  /** The `lastingKey` of the container's spec. */
  version: is.text,
  /** A hash of the options that the container was created with. */
  options: is.text,
  /** The name of the container's volume. */
  volume: is.optional(is.text),
})
export type ServiceLabel = is.Infer<typeof isServiceLabel>

/** What the daemon keeps of a service's output, for the time in which fnd does not read it. */
const keptOutput = { Type: 'json-file', Config: { 'max-size': '1m', 'max-file': '2' } }

/**
 * Undefined for a container that ends with fnd. `serverSettings` also stands for `FND_URL`, whose
 * address depends on the interfaces that happen to be up when fnd starts.
 */
export function serviceLabelOf(
  plan: ContainerPlan,
  serverSettings: string,
): ServiceLabel | undefined {
  const { spec, service, config } = plan
  if (service?.process === undefined || spec.lastingKey === undefined) return undefined
  const { FND_URL, ...env } = plan.env
  const common = createOptions({
    ...plan,
    service: { ...service, ...service.asReleased },
    env,
    containerId: '',
    network: '',
    cpuShares: undefined,
  })
  const text = JSON.stringify([
    { ...common, Env: common.Env?.sort() },
    config.networks,
    serverSettings,
  ])
  return {
    fnId: spec.fnId,
    routeId: spec.routeId ?? spec.fnId,
    process: service.process,
    version: spec.lastingKey,
    options: createHash('sha256').update(text).digest('hex'),
    volume: spec.volume?.name,
  }
}

/** Adds what a container needs to outlive fnd. */
export function withServiceLabel(plan: ContainerPlan, label: ServiceLabel): ContainerCreateOptions {
  const options = createOptions(plan)
  return {
    ...options,
    Labels: { ...options.Labels, [labelName]: JSON.stringify(label) },
    StopSignal: plan.service?.stopSignal,
    StopTimeout: stopTimeoutMsOf(plan.spec) / 1000,
    HostConfig: { ...options.HostConfig, LogConfig: keptOutput },
  }
}

/** An image can bring a label of this name, which must not pass for that of another function. */
export function readServiceLabel(labels: Record<string, string>): ServiceLabel | undefined {
  try {
    const value: unknown = JSON.parse(labels[labelName] ?? 'null')
    if (!isServiceLabel(value)) return undefined
    const fnIds = [value.fnId, value.routeId.split('@')[0]]
    return fnIds.every(id => id === labels[fnLabel]) ? value : undefined
  } catch {
    return undefined
  }
}
