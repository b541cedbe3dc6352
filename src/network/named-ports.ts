/** Makes the ports of an app's service names work in one network: the host's or a container's. */
import type { Clock } from '../base/time/clock.ts'
import type { Element } from '../linux/nftables/messages.ts'
import type { NameSet } from './rulesets.ts'

export interface NamedPort {
  readonly name: string
  /** The address of the name. */
  readonly host: string
  /** The port that clients use. */
  readonly port: number
  readonly protocol: 'tcp' | 'http'
}

export interface PortListener extends Disposable {
  readonly port: number
}

interface NameTable {
  assign(holder: object, elements: readonly Element<NameSet>[]): void
}

interface OpenPort {
  readonly protocol: NamedPort['protocol']
  readonly resources: DisposableStack
  unwantedSinceMs: number | undefined
}

/**
 * The connections to a service that is gone need its rules for their last packets. The first update
 * after this time removes them.
 */
const lingerMs = 600_000

export class NamedPorts implements Disposable {
  readonly #table: NameTable
  readonly #clock: Clock
  readonly #listen: (port: NamedPort) => PortListener
  readonly #open = new Map<string, OpenPort>()

  /** `listen` opens a free port at the address of the name. */
  constructor(table: NameTable, clock: Clock, listen: (port: NamedPort) => PortListener) {
    this.#table = table
    this.#clock = clock
    this.#listen = listen
  }

  /** Throws a system error. The next update then adds what is missing. */
  update(ports: readonly NamedPort[]): void {
    const nowMs = this.#clock.monotonicMs()
    const wanted = new Map(ports.map(one => [`${one.host}:${one.port}`, one]))
    for (const [key, open] of this.#open) {
      const { protocol } = wanted.get(key) ?? open
      open.unwantedSinceMs = wanted.has(key) ? undefined : (open.unwantedSinceMs ?? nowMs)
      if (protocol === open.protocol && nowMs - (open.unwantedSinceMs ?? nowMs) < lingerMs) continue
      this.#open.delete(key)
      open.resources.dispose()
    }
    for (const [key, port] of wanted) if (!this.#open.has(key)) this.#open.set(key, this.#add(port))
  }

  [Symbol.dispose](): void {
    for (const { resources } of this.#open.values()) resources.dispose()
    this.#open.clear()
  }

  #add(named: NamedPort): OpenPort {
    const { host, port, protocol } = named
    using resources = new DisposableStack()
    const [guard, redirect] = [{}, {}]
    // The address is closed to others for as long as fnd listens there.
    resources.defer(() => this.#table.assign(guard, []))
    this.#table.assign(guard, [{ set: 'names', key: [host] }])
    const listener = resources.use(this.#listen(named))
    resources.defer(() => this.#table.assign(redirect, []))
    this.#table.assign(redirect, [
      { set: 'from_listener', key: [host, listener.port], value: port },
      { set: 'to_listener', key: [host, port], value: listener.port },
    ])
    return { protocol, resources: resources.move(), unwantedSinceMs: undefined }
  }
}
