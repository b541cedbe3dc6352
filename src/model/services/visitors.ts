/** Whether a service with private ports may get visitors too. Pure. */

import { opensAnyPort, tcpPortsOf, type Versions } from '../network/private-ports.ts'
import type { Fn } from '../objects.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { annotationKeyOf, readSettings } from '../settings/setting.ts'

type Settings = Pick<Fn, 'annotations'>

const { port } = functionSettings.service

export const portSetting = annotationKeyOf(port)

export const tcpOnlySetting = annotationKeyOf(functionSettings.access.isTcpOnly)
export const tcpOnlySince = 13

/** In a cluster that cannot store `tcp-only` yet, the services without this marker have it. */
export const sharedPortMarker = 'fnd-deploy/shared-port'

export function httpPortOf({ annotations }: Settings): number | undefined {
  return readSettings({ port }, annotations).port
}

/** Whether the port in the setting `port` is listed in `tcp` too. */
export function isHttpPortAlsoPrivate(fn: Settings): boolean {
  return tcpPortsOf(fn).some(one => one === httpPortOf(fn)) && !opensAnyPort(fn)
}

function isTcpOnly({ annotations }: Settings, clusterVersion: number): boolean {
  return clusterVersion < tcpOnlySince
    ? !(sharedPortMarker in annotations)
    : annotations[tcpOnlySetting] === 'true'
}

/** Whether the service has `any-port`, and names no port for visitors. */
export function lacksHttpPort(fn: Settings): boolean {
  return opensAnyPort(fn) && httpPortOf(fn) === undefined
}

/** Whether the service's settings rule out visitors, whichever triggers it has. */
export function refusesVisitors(fn: Settings, clusterVersion: number): boolean {
  return lacksHttpPort(fn) || (isTcpOnly(fn, clusterVersion) && isHttpPortAlsoPrivate(fn))
}

/**
 * Whether `tcp-only` applies to the instances whose port is private too. During a rollout, the
 * setting of the version that still serves counts as well.
 */
export function isClosedToVisitors(route: Versions | undefined, clusterVersion: number): boolean {
  if (route === undefined || isTcpOnly(route.fn, clusterVersion)) return true
  const served = route.rollout?.previous
  return served !== undefined && isTcpOnly(served, clusterVersion) && isHttpPortAlsoPrivate(served)
}

/** For a restore, in which the server takes a missing setting for that of an unmigrated backup. */
export function withStatedTcpOnly(fn: Fn): Fn {
  if (!isHttpPortAlsoPrivate(fn)) return fn
  return { ...fn, annotations: { [tcpOnlySetting]: 'false', ...fn.annotations } }
}
