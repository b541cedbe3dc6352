/** Takes back what a deploy did to config or settings, and leaves later changes alone. Pure. */

import { memoryQuotaSetting } from '../memory-quota.ts'
import { isolatedSetting, serviceNamesMarker } from '../network/app-network.ts'
import { allowHostSetting } from '../network/host-access.ts'
import { allowedPortsSetting } from '../network/published-ports.ts'
import { openInvokeSetting } from '../routing/open-invoke.ts'
import { finishedMarker } from '../services/finished.ts'
import { tcpOnlySetting } from '../services/visitors.ts'
import { invokeKeySetting, jwtKeySetting, privateSetting } from '../settings/settings.ts'

type Strings = Readonly<Record<string, string>>

export interface Reverted {
  /** The former values of the keys that go back; undefined for a key that the deploy added. */
  readonly values: ReadonlyMap<string, string | undefined>
  /** The keys that the deploy has changed, but that stay as they are. */
  readonly kept: readonly { readonly key: string; readonly reason: string }[]
}

/** A rollback must not open an app, or bring back a key that was replaced because it had leaked. */
const protections = [
  invokeKeySetting,
  jwtKeySetting,
  privateSetting,
  isolatedSetting,
  tcpOnlySetting,
]
/** The server sets these markers, and they describe no deploy. */
const markers = [finishedMarker, serviceNamesMarker]

export function revertValues(before: Strings, after: Strings, now: Strings): Reverted {
  const values = new Map<string, string | undefined>()
  const kept: Reverted['kept'][number][] = []
  for (const key of Object.keys({ ...before, ...after }).filter(one => !markers.includes(one))) {
    const [former, deployed, present] = [before, after, now].map(all =>
      Object.hasOwn(all, key) ? all[key] : undefined,
    )
    if (former === deployed || former === present) continue
    const reason = present === deployed ? whyProtected(key, present) : 'it was changed afterwards'
    if (reason === undefined) values.set(key, former)
    else kept.push({ key, reason })
  }
  return { values, kept }
}

function whyProtected(key: string, value = 'false'): string | undefined {
  if (key === memoryQuotaSetting) return 'a rollback changes no quota'
  if (key === allowedPortsSetting || key === allowHostSetting)
    return 'a rollback changes no permission'
  const protects =
    key === openInvokeSetting ? value === 'false' : protections.includes(key) && value !== 'false'
  return protects ? 'a rollback lifts no protection' : undefined
}
