/** Decides where a rollback may go, and what it leaves as it is. Pure. */

import { memoryQuotaSetting } from '../memory-quota.ts'
import { isolatedSetting } from '../network/app-network.ts'
import { allowHostSetting } from '../network/host-access.ts'
import { allowedPortsSetting } from '../network/published-ports.ts'
import { openInvokeSetting } from '../routing/open-invoke.ts'
import { tcpOnlySetting } from '../services/visitors.ts'
import { invokeKeySetting, jwtKeySetting, privateSetting } from '../settings/settings.ts'
import { chainOf, hasServed, type OpenDeploy, type Release } from './release.ts'

/** For how long a rollback is taken to be the second half of `fnd deploy || fnd rollback`. */
export const holdMs: number = 10 * 60_000

/**
 * The releases that have served before the present state, newest first. The newest release is the
 * present state, unless a failed deploy has changed the app. Undoing that failure leads back to it
 * even if it still waits for services that are stopped, because nothing was wrong with it.
 */
export function earlierReleasesOf(
  all: readonly Release[],
  isChanged: boolean,
  isStopped: (fnId: string) => boolean,
): Release[] {
  return chainOf(all).filter((one, at) =>
    at === 0 ? isChanged && one.waitsFor.every(isStopped) : hasServed(one),
  )
}

export interface RecentFailure {
  readonly deploy: OpenDeploy
  readonly hasChanged: boolean
}

/** What the recent failures mean for the rollback of the app, or of its function `fn`. */
export function findRecentFailure(
  open: readonly OpenDeploy[],
  nowMs: number,
  fn?: string,
): RecentFailure | undefined {
  const recent = open.filter(({ atMs }) => nowMs - atMs < holdMs)
  const concerns = (names?: readonly string[]) => fn === undefined || (names?.includes(fn) ?? true)
  const deploy = recent.find(one => one.holdsRollback && concerns(one.fns))
  const hasChanged = recent.some(({ changed }) => changed.length > 0 && concerns(changed))
  return deploy && { deploy, hasChanged }
}

/** A rollback must not open an app, or bring back a key that was replaced because it had leaked. */
const protections = [
  invokeKeySetting,
  jwtKeySetting,
  privateSetting,
  isolatedSetting,
  tcpOnlySetting,
]

/** Undefined if a rollback may replace this present value of an annotation. */
export function whyKept(key: string, value = 'false'): string | undefined {
  if (key === memoryQuotaSetting) return 'a rollback changes no quota'
  if (key === allowedPortsSetting || key === allowHostSetting)
    return 'a rollback changes no permission'
  const protects =
    key === openInvokeSetting ? value === 'false' : protections.includes(key) && value !== 'false'
  return protects ? 'a rollback lifts no protection' : undefined
}
