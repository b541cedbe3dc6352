/** Describes how a stored object differs from the desired one. Pure. */

import { layersSetting } from '../../model/images/stored-image.ts'
import { memoryQuotaSetting } from '../../model/memory-quota.ts'
import {
  allowFromSetting,
  appNetworkOf,
  isolatedSetting,
  serviceNamesMarker,
} from '../../model/network/app-network.ts'
import { allowedHostOf, allowHostSetting } from '../../model/network/host-access.ts'
import { allowedPortsSetting, publishSetting } from '../../model/network/published-ports.ts'
import type { Annotations, App, Config, Fn, Trigger } from '../../model/objects.ts'
import { pausedSetting } from '../../model/queue/retry-policy.ts'
import { droppedMarker, retiredMarker } from '../../model/releases/release.ts'
import { declaredSchedulesKey, declaredTriggersKey } from '../../model/schedules/declared.ts'
import { needsNodeMarker } from '../../model/services/runtime.ts'
import { stoppedSetting } from '../../model/services/stopped.ts'
import { sharedPortMarker, tcpOnlySetting } from '../../model/services/visitors.ts'
import {
  deployedSecretsKey,
  digestSetting,
  invokeKeySetting,
  jwtKeySetting,
  privateSetting,
} from '../../model/settings/settings.ts'
import { imageVolumesSetting } from '../../model/volumes/volume-settings.ts'

type Stored = Partial<App & Fn & Trigger>

interface Maps {
  readonly config?: Config
  readonly annotations?: Readonly<Record<string, unknown>>
}

const labels = {
  name: 'name',
  image: 'image',
  memoryMb: 'memory',
  timeoutS: 'timeout',
  idleTimeoutS: 'idle_timeout',
  source: 'source',
  syslogUrl: 'syslog_url',
} as const

const labelled = Object.keys(labels) as (keyof typeof labels)[]

/** Returns one line per difference, without config or annotation values, which may be secret. */
export function differences(old: Stored, wanted: Stored): string[] {
  const lines: string[] = []
  for (const key of labelled) {
    if (old[key] === wanted[key]) continue
    const isCode = key === 'image' && wanted.image?.startsWith('bundle:')
    lines.push(
      isCode ? 'code changed' : `${labels[key]} ${old[key] || 'none'} -> ${wanted[key] || 'none'}`,
    )
  }
  for (const line of keyDifferences(old.config, wanted.config)) lines.push(`config ${line}`)
  for (const line of keyDifferences(old.annotations, wanted.annotations)) {
    if (unlistedKeys.some(key => line.startsWith(`${key} `))) continue
    lines.push(
      line.replace(deployedSecretsKey, 'list of secrets').replace(/^fnd(\.io|-deploy)\//, ''),
    )
  }
  return [...lines, ...networkDifferences(old, wanted)]
}

/**
 * Annotations that the generic comparison skips. The markers mean nothing to a reader, and
 * `networkDifferences` reports the others.
 */
const unlistedKeys = [
  isolatedSetting,
  allowFromSetting,
  allowHostSetting,
  publishSetting,
  serviceNamesMarker,
  needsNodeMarker,
  sharedPortMarker,
  retiredMarker,
  droppedMarker,
  declaredSchedulesKey,
  declaredTriggersKey,
]

/** Shows the values of the network settings, which are not secret and which a reviewer needs. */
function networkDifferences(old: Stored, wanted: Stored): string[] {
  const textsOf = ({ annotations = {} }: Stored) => {
    const { isIsolated, allowFrom } = appNetworkOf({ annotations })
    const publish: string = JSON.parse(annotations[publishSetting] ?? '"none"')
    const host = allowedHostOf({ annotations }).join() || 'none'
    return {
      isolated: String(isIsolated),
      allow_from: allowFrom.join() || 'none',
      'allow-host': host,
      publish,
    }
  }
  const [before, after] = [textsOf(old), textsOf(wanted)]
  return (['isolated', 'allow_from', 'allow-host', 'publish'] as const)
    .filter(key => before[key] !== after[key])
    .map(key => `${key} ${before[key]} -> ${after[key]}`)
}

function keyDifferences(old: Annotations = {}, wanted: Annotations = {}): string[] {
  const lines: string[] = []
  if (old === wanted) return lines
  for (const key of Object.keys(old)) {
    if (!Object.hasOwn(wanted, key)) lines.push(`${key} removed`)
    else if (old[key] !== wanted[key]) lines.push(`${key} changed`)
  }
  for (const key of Object.keys(wanted)) if (!Object.hasOwn(old, key)) lines.push(`${key} added`)
  return lines
}

/** Extends the input so that it removes the keys that it does not mention. */
export function withRemovals<T extends Maps>(input: T, old: Stored): T {
  const blanks = (keys: string[]) => Object.fromEntries(keys.map(key => [key, '']))
  const keys = Object.keys(old.annotations ?? {})
  return {
    ...input,
    config: { ...blanks(Object.keys(old.config ?? {})), ...input.config },
    annotations: {
      ...blanks(keys.filter(isPrunable)),
      ...input.annotations,
    },
  }
}

/**
 * Annotations that `prune` keeps. An omission must not open a function or an app, start a function
 * or queue, or lift a quota.
 */
const unprunable = [
  imageVolumesSetting,
  digestSetting,
  layersSetting,
  invokeKeySetting,
  jwtKeySetting,
  privateSetting,
  tcpOnlySetting,
  pausedSetting,
  stoppedSetting,
  memoryQuotaSetting,
  allowedPortsSetting,
  allowHostSetting,
  isolatedSetting,
  serviceNamesMarker,
]

/** Deploys write the `fnd-deploy/` annotations themselves, so `prune` keeps those too. */
function isPrunable(key: string): boolean {
  return !unprunable.includes(key) && !key.startsWith('fnd-deploy/')
}
