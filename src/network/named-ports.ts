/** Makes the ports of an app's service names work in one network: the host's or a container's. */
import { FndError } from '../base/errors.ts'
import { type Address, formatAddress } from '../base/parse/address.ts'
import type { Clock } from '../base/time/clock.ts'
import type { Element } from '../linux/nftables/messages.ts'
import type { Networks } from '../model/network/separation.ts'
import { gateRefusalOf, PortGate } from './port-gate.ts'
import type { NameSet } from './rulesets.ts'

export interface NamedPort {
  readonly name: string
  /** The address of the name. */
  readonly host: string
  /** The port that clients use. */
  readonly port: number
  readonly protocol: 'tcp' | 'http'
}

export interface ServiceName extends Pick<NamedPort, 'name' | 'host'> {
  /** Undefined for a replica group, and for a service that is not stored yet. */
  readonly fnId?: string | undefined
  /** The networks of the app in which the name exists. */
  readonly networks?: Networks
  /** The ports that are opened in advance. */
  readonly ports: readonly Pick<NamedPort, 'port' | 'protocol'>[]
  /**
   * The id of the name's function or replica group, if that has `any-port`. Ports that are not in
   * `ports` are then opened on demand.
   */
  readonly anyPortOf?: string | undefined
}

export interface NamedPortsDeps {
  readonly table: NameTable
  readonly clock: Clock
  /** Opens a free port at the address of the name. */
  readonly listen: (port: NamedPort) => PortListener
  readonly isOpen: (target: { fnId: string; port: number }) => Promise<boolean>
  /** Runs a function in the network namespace. */
  readonly enter: <T>(run: () => T) => T
  /** Runs a step, and reports its `FndError` or system error. */
  readonly attempt: (step: () => void) => void
}

export interface PortListener extends Disposable {
  readonly port: number
  readonly hasClients?: () => boolean
}

interface NameTable {
  assign(holder: object, elements: readonly Element<NameSet>[]): void
}

interface OpenPort {
  readonly named: NamedPort
  readonly listener: PortListener
  readonly resources: DisposableStack
  unwantedSinceMs: number | undefined
}

/**
 * The connections to a service that is gone need its rules for their last packets. The first update
 * after this time removes them.
 */
const lingerMs = 600_000
/**
 * Limits the ports that are opened on demand. Each takes a file descriptor, and a server may choose
 * a new port for every transfer.
 */
const onDemandMax = 256

export class NamedPorts implements Disposable {
  readonly #deps: NamedPortsDeps
  readonly #open = new Map<string, OpenPort>()
  /** The keys of the ports that were opened on demand, the least recently used first. */
  readonly #onDemand = new Set<string>()
  /** The names with `any-port`, by address. */
  #gated = new Map<string, ServiceName>()
  #gate: PortGate | undefined

  constructor(deps: NamedPortsDeps) {
    this.#deps = deps
  }

  /** Throws a system error. The next update then adds what is missing. */
  update(names: readonly ServiceName[]): void {
    const { clock, table } = this.#deps
    const nowMs = clock.monotonicMs()
    const ports = names.flatMap(({ name, host, ports }) =>
      ports.map(one => ({ name, host, ...one })),
    )
    const wanted = new Map(ports.map(one => [formatAddress(one), one]))
    this.#gated = new Map(names.filter(one => one.anyPortOf).map(one => [one.host, one]))
    table.assign(
      this,
      names.map(({ host }) => ({ set: 'names', key: [host] })),
    )
    for (const [key, open] of this.#open) {
      const { protocol, host } = wanted.get(key) ?? open.named
      const isWanted = wanted.has(key) || this.#gated.has(host)
      open.unwantedSinceMs = isWanted ? undefined : (open.unwantedSinceMs ?? nowMs)
      const hasExpired = nowMs - (open.unwantedSinceMs ?? nowMs) >= lingerMs
      if (protocol !== open.named.protocol || hasExpired) this.#close(key)
    }
    for (const [key, port] of wanted) {
      this.#onDemand.delete(key)
      if (!this.#open.has(key)) this.#open.set(key, this.#add(port))
    }
  }

  /** Closes the ports of these names at once, whereas `update` would let them linger. */
  revoke(names: ReadonlySet<string>): void {
    for (const [key, { named }] of this.#open) if (names.has(named.name)) this.#close(key)
  }

  /**
   * Call this after `update`. Without the gate, only the declared ports work. Throws `FndError` or
   * a system error.
   */
  updateGate(): void {
    try {
      if (this.#gated.size > 0)
        this.#gate ??= this.#deps.enter(() => new PortGate(address => this.#admit(address)))
    } catch (cause) {
      throw new FndError('private-port-unavailable', { detail: gateRefusalOf(cause) })
    }
    this.#gate?.update(this.#gated.keys())
  }

  [Symbol.dispose](): void {
    this.#gated.clear()
    this.#gate?.[Symbol.dispose]()
    for (const key of this.#open.keys()) this.#close(key)
    this.#deps.table.assign(this, [])
  }

  async #admit({ host, port }: Address): Promise<boolean> {
    const { name = '', anyPortOf: fnId } = this.#gated.get(host) ?? {}
    if (fnId === undefined || port === 0) return false
    // The network may be gone after the wait.
    if (!(await this.#deps.isOpen({ fnId, port })) || !this.#gated.has(host)) return false
    const key = formatAddress({ host, port })
    if (this.#onDemand.delete(key)) this.#onDemand.add(key)
    if (this.#open.get(key)?.named.protocol === 'tcp') return true
    this.#deps.attempt(() => {
      this.#close(key)
      this.#makeRoom()
      this.#open.set(key, this.#add({ name, host, port, protocol: 'tcp' }))
      this.#onDemand.add(key)
    })
    return this.#open.has(key)
  }

  #makeRoom(): void {
    if (this.#onDemand.size < onDemandMax) return
    const unused = this.#onDemand
      .values()
      .find(key => !this.#open.get(key)?.listener.hasClients?.())
    if (unused !== undefined) return this.#close(unused)
    const detail = `an instance is connected to ${onDemandMax} different ports, which is the limit`
    throw new FndError('private-port-unavailable', { detail })
  }

  #close(key: string): void {
    const open = this.#open.get(key)
    this.#open.delete(key)
    this.#onDemand.delete(key)
    open?.resources.dispose()
  }

  #add(named: NamedPort): OpenPort {
    const { table, enter, listen } = this.#deps
    const { host, port } = named
    using resources = new DisposableStack()
    const [guard, redirect] = [{}, {}]
    // The address is closed to others for as long as fnd listens there.
    resources.defer(() => table.assign(guard, []))
    table.assign(guard, [{ set: 'names', key: [host] }])
    const listener = resources.use(enter(() => listen(named)))
    resources.defer(() => table.assign(redirect, []))
    table.assign(redirect, [
      { set: 'from_listener', key: [host, listener.port], value: port },
      { set: 'to_listener', key: [host, port], value: listener.port },
    ])
    return { named, listener, resources: resources.move(), unwantedSinceMs: undefined }
  }
}
