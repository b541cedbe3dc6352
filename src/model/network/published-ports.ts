/** The published ports of a service, and the ports that an app may claim. Pure. */

import { isLoopback } from '../../base/parse/address.ts'
import type { Annotations, App, Fn } from '../objects.ts'
import { listOf } from '../settings/container-setting-types.ts'
import { labelOf, type PublishedPort, published } from '../settings/sections/published.ts'
import { annotationKeyOf, readSettings } from '../settings/setting.ts'

export const publishSetting = annotationKeyOf(published.ports)
export const proxyProtocolSetting = annotationKeyOf(published.proxiedPorts)
/** An annotation of the app, which only an admin may change. */
export const allowedPortsSetting = 'fnd.io/allow-ports'

/**
 * The address at which servers see the clients of published ports. RFC 7526 has retired its range,
 * so no machine has it, and it is in none of the private ranges that servers trust.
 */
export const publishedSource = '192.88.99.99'

/** A list of ports and ranges, stored as `2222,27000-27100`. */
export const portRanges = listOf('ports', 'ports or ranges, as in 2222,27000-27100', text => {
  const [, first, last = first] = /^([1-9]\d*)(?:-([1-9]\d*))?$/.exec(text) ?? []
  const [from, to] = [Number(first), Number(last)]
  return from <= to && to < 2 ** 16 ? { from, to } : undefined
})

export function publishedPortsOf(
  fn: Pick<Fn, 'annotations'> | undefined,
): readonly PublishedPort[] {
  if (fn?.annotations[publishSetting] === undefined) return []
  return readSettings({ ports: published.ports }, fn.annotations).ports ?? []
}

/** Like `publishedPortsOf`, for annotations as the API shows them. */
export function publishedPortsIn(
  annotations: Readonly<Record<string, unknown>> | null = {},
): readonly PublishedPort[] {
  return published.ports.type.read(String(annotations?.[publishSetting] ?? '')) ?? []
}

/** Whether tokens without the role admin may publish this port for the app. */
export function allowsPort({ annotations }: Pick<App, 'annotations'>, port: number): boolean {
  const ranges = portRanges.read(JSON.parse(annotations[allowedPortsSetting] ?? '""')) ?? []
  return ranges.some(({ from, to }) => from <= port && port <= to)
}

export function sendsProxyHeader(annotations: Annotations, port: PublishedPort): boolean {
  const { proxiedPorts = [] } = readSettings({ proxiedPorts: published.proxiedPorts }, annotations)
  return port.protocol === 'tcp' && proxiedPorts.includes(port.target)
}

export function isOnlyLocal({ host }: PublishedPort): boolean {
  return host !== undefined && isLoopback(host)
}

/** Whether the port's clients are truly local, or a header tells the server who they are. */
export function mayComeFromLoopback(
  port: PublishedPort & { readonly hasProxyHeader: boolean },
): boolean {
  return port.hasProxyHeader || isOnlyLocal(port)
}

/** The ports that a node can serve only from `publishedSource`. A process listens on loopback. */
export function portsNeedingSource(fn: Fn | undefined): PublishedPort[] {
  if (!fn?.image.startsWith('bundle:')) return []
  return publishedPortsOf(fn).filter(
    port =>
      !mayComeFromLoopback({ ...port, hasProxyHeader: sendsProxyHeader(fn.annotations, port) }),
  )
}

/** What to do about a node that cannot use `publishedSource`. */
export const sourceAdvice = `run fnd as root, or add the route yourself with: sudo ip route add local ${publishedSource} dev lo`

/** The advice with which a warning of an open port ends. */
export function localAdviceOf({ port, target, protocol }: PublishedPort): string {
  return `for the nodes alone, write 127.0.0.1:${port}:${target}${protocol === 'udp' ? '/udp' : ''}`
}

export function databaseWarningOf(fnName: string, port: PublishedPort): string {
  return `${fnName} publishes port ${labelOf(port)}, which seems to lead to a database, so anyone who reaches a node can try to log in; ${localAdviceOf(port)}`
}

/** Returns one text for each entry of `publish`, such as `2222/tcp -> 22`. */
export function describePublished(
  annotations: Readonly<Record<string, unknown>> | null | undefined,
): string[] {
  const entries = String(annotations?.[publishSetting] ?? '').split(',')
  const proxied = String(annotations?.[proxyProtocolSetting] ?? '').split(',')
  return entries.flatMap(entry => {
    const all = published.ports.type.read(entry) ?? []
    const [first] = all
    if (first === undefined) return []
    const upTo = (port: number): string => (all.length > 1 ? `-${port + all.length - 1}` : '')
    const outer = labelOf({ ...first, protocol: 'tcp' }) + upTo(first.port)
    const isProxied = first.protocol === 'tcp' && proxied.includes(String(first.target))
    const remark = isProxied ? ' (PROXY protocol)' : ''
    return `${outer}/${first.protocol} -> ${first.target}${upTo(first.target)}${remark}`
  })
}

/** Like `describePublished`, for a stored function. Undefined if the function publishes nothing. */
export function describeStoredPublished({ annotations }: Fn): string[] | undefined {
  if (!(publishSetting in annotations)) return undefined
  const keys = [publishSetting, proxyProtocolSetting]
  return describePublished(
    Object.fromEntries(keys.map(key => [key, JSON.parse(annotations[key] ?? '""')])),
  )
}
