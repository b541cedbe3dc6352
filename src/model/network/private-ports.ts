/** The private TCP ports of a service, their addresses, and references to these in config. Pure. */

import { createHash } from 'node:crypto'
import { type Address, formatAddress } from '../../base/parse/address.ts'
import { commandsSetting, runsOnce } from '../images/service.ts'
import type { App, Config, Fn } from '../objects.ts'
import { functionSettings } from '../settings/function-settings.ts'
import { annotationKeyOf, readSettings } from '../settings/setting.ts'
import { appNetworkOf } from './app-network.ts'
import { publishedPortsOf, publishSetting } from './published-ports.ts'

export const tcpSetting = annotationKeyOf(functionSettings.service.tcpPorts)
export const anyPortSetting = annotationKeyOf(functionSettings.service.opensAnyPort)

export interface PortName {
  readonly fnName: string
  readonly port: number
}

/** Private addresses use ports above the range that Linux gives to outgoing connections. */
export const firstPrivatePort = 61_000
const reference = /\$\{tcp(-host|-port)?:([^\s:{}]+):(\d{1,5})\}/g

/**
 * Whether the app can reach all TCP ports of the service. `any-port` applies only to a service that
 * runs an image, and not to a job.
 */
export function opensAnyPort({ annotations }: Pick<Fn, 'annotations'>): boolean {
  return (
    annotations[anyPortSetting] === 'true' &&
    commandsSetting in annotations &&
    !runsOnce({ annotations })
  )
}

/** A service with private ports holds state, is always on, and by default runs once. */
export function hasPrivatePorts(fn: Pick<Fn, 'annotations'>): boolean {
  return hasTcpPorts(fn) || opensAnyPort(fn) || publishSetting in fn.annotations
}

/**
 * The private ports that `publish` implies, which are none for a service that publishes only UDP.
 * Undefined if that setting does not concern the instances, because they open any port.
 */
export function impliedPortsOf(fn: Pick<Fn, 'annotations'>): number[] | undefined {
  if (!(publishSetting in fn.annotations) || opensAnyPort(fn)) return undefined
  const ports = publishedPortsOf(fn).filter(({ protocol }) => protocol === 'tcp')
  return [...new Set(ports.map(({ target }) => target))].sort((a, b) => a - b)
}

/** How many instances a service with private ports runs, if they all share one node. */
export function instanceCountOf(fn: Pick<Fn, 'annotations'>): number {
  const { instanceCount } = functionSettings.service
  return (opensAnyPort(fn) && readSettings({ instanceCount }, fn.annotations).instanceCount) || 1
}

/** Only the ports in `tcp` make a service a server in the start order. */
export function hasTcpPorts({ annotations }: Pick<Fn, 'annotations'>): boolean {
  return annotations[tcpSetting] !== undefined
}

/** Caches `tcpPortsOf`, which every relayed connection reads. */
const parsedPorts = new WeakMap<Fn['annotations'], readonly number[]>()

export function tcpPortsOf(fn: Pick<Fn, 'annotations'> | undefined): readonly number[] {
  if (fn === undefined) return []
  const known = parsedPorts.get(fn.annotations)
  if (known !== undefined) return known
  const declared =
    hasTcpPorts(fn) && readSettings(functionSettings.service, fn.annotations).tcpPorts
  const ports = [...new Set([...(declared || []), ...(impliedPortsOf(fn) ?? [])])]
  parsedPorts.set(fn.annotations, ports)
  return ports
}

export interface Versions {
  readonly fn: Fn
  readonly rollout?: { readonly previous: Pick<Fn, 'annotations'> | undefined } | undefined
}

/** During a rollout, the version that still serves decides. */
export function opensAnyPortOnRoute({ fn, rollout }: Versions): boolean {
  return opensAnyPort(rollout?.previous ?? fn)
}

/** Returns the additional host names of a service. Only a service that runs an image has any. */
export function aliasesOf({ annotations }: Pick<Fn, 'annotations'>): readonly string[] {
  const { aliases } = functionSettings.service
  return (commandsSetting in annotations && readSettings({ aliases }, annotations).aliases) || []
}

/** Returns the private ports. During a rollout, those of both versions count. */
export function tcpPortsOfRoute(route: Versions): number[] {
  return [...new Set([...tcpPortsOf(route.fn), ...tcpPortsOf(route.rollout?.previous)])]
}

export interface ClientApp {
  readonly appId: string
  readonly appName: string
}

/** Whether the client is the app itself, or one that it names with `--allow-from`. */
export function admits(app: App | undefined, { appId, appName }: ClientApp): boolean {
  return app !== undefined && (app.id === appId || appNetworkOf(app).allowFrom.includes(appName))
}

/**
 * Computes the loopback address of a private port. Users store the result, so the computation must
 * never change. It avoids 127.0.x.x, which hosts use.
 */
export function privateAddressOf(appId: string, { fnName, port }: PortName): Address {
  const hash = createHash('sha256').update(`${appId}/${fnName}:${port}`).digest()
  const bytes = [0, 1, 2].map(at => 1 + (hash.readUInt8(at) % 254))
  return {
    host: `127.${bytes.join('.')}`,
    port: firstPrivatePort + (hash.readUInt32BE(4) % (2 ** 16 - firstPrivatePort)),
  }
}

/** The `tcp` field of responses, which leaves out the ports that `publish` implies. */
export function describeTcpPorts(fn: Fn): { port: number; address: string }[] | undefined {
  if (!hasTcpPorts(fn)) return undefined
  const { tcpPorts = [] } = readSettings(functionSettings.service, fn.annotations)
  return tcpPorts.map(port => ({
    port,
    address: formatAddress(privateAddressOf(fn.appId, { fnName: fn.name, port })),
  }))
}

export function referenceTo({ fnName, port }: PortName): string {
  return `\${tcp:${fnName}:${port}}`
}

export function referencesIn(config: Config): PortName[] {
  return Object.values(config)
    .flatMap(value => [...value.matchAll(reference)])
    .map(([, , fnName = '', port]) => ({ fnName, port: Number(port) }))
}

export function withoutReferences(text: string): string {
  return text.replace(reference, '')
}

export function resolveReferences(appId: string, config: Config): Config {
  const resolve = (_found: string, part: string | undefined, fnName: string, port: string) => {
    const address = privateAddressOf(appId, { fnName, port: Number(port) })
    if (part === undefined) return formatAddress(address)
    return part === '-host' ? address.host : String(address.port)
  }
  return Object.fromEntries(
    Object.entries(config).map(([name, value]) => [name, value.replace(reference, resolve)]),
  )
}
