/**
 * Which functions hold state, and so cannot be thrown away and started again at will.
 * docs/decisions/0037-stateful-services.md lists what fnd does differently for them. Pure.
 */

import { commandsSetting } from '../images/service.ts'
import { hasPrivatePorts } from '../network/private-ports.ts'
import type { Fn } from '../objects.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { readSettings } from '../settings/setting.ts'
import {
  membersOf,
  mountsVolume,
  type StoredFn,
  sharedSettingsOf,
  volumeNameOf,
} from '../volumes/volume-settings.ts'

const hostNameLengthMax = 63

/** A private port counts without a volume too: a cache or a broker has its state in memory. */
export function holdsState(fn: Pick<Fn, 'annotations'>): boolean {
  return mountsVolume(fn.annotations) || hasPrivatePorts(fn)
}

/**
 * The host name of a container of a service that holds state, or of its worker `process`. Servers
 * file their data under this name, so it must never change. The name leaves out the app and the
 * ids, which a restore may replace.
 */
export function hostNameOf(fnName: string, process?: string): string {
  const name = ['fnd', fnName, ...(process === undefined ? [] : [process])].join('-')
  return name
    .toLowerCase()
    .replace(/[^a-z\d]+/g, '-')
    .slice(0, hostNameLengthMax)
    .replace(/-$/, '')
}

/** The host name of the instances of an image's service. Undefined if it differs by instance. */
export function instanceHostNameOf(fn: Pick<Fn, 'name' | 'annotations'>): string | undefined {
  if (!(commandsSetting in fn.annotations)) return undefined
  const { hostName } = functionSettings.service
  const given = readSettings({ hostName }, fn.annotations).hostName
  return given ?? (holdsState(fn) ? hostNameOf(fn.name) : undefined)
}

/**
 * Whether another node takes over this service or worker while its node is away, although only one
 * copy may run. Its container then must not keep running without fnd. `ofApp` are all functions of
 * the app.
 */
export function movesWhenNodeIsAway(
  route: StoredFn,
  isWorker: boolean,
  ofApp: readonly StoredFn[],
): boolean {
  const { fn } = route
  const { failsOver } = sharedSettingsOf(membersOf(volumeNameOf(route), ofApp))
  return mountsVolume(fn.annotations) ? failsOver : isWorker || hasPrivatePorts(fn)
}
