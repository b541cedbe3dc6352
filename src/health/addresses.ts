/** The addresses that this node listens on, as they were bound, for the log and `fnd doctor`. */

import type { Logger } from '../base/log.ts'
import { type Address, describeListen } from '../base/parse/address.ts'

/** What each listener serves. */
const uses = {
  main: 'calls and the admin API',
  calls: 'calls',
  admin: 'the admin API',
  console: 'the console and the admin API',
  redirect: 'redirects to HTTPS',
  peers: 'other nodes',
  redis: 'Redis',
  'redis-tls': 'Redis over TLS',
} as const

export type ListenerName = keyof typeof uses

export class OpenAddresses {
  readonly #log: Logger
  readonly #open = new Map<ListenerName, Address>()

  constructor(log: Logger) {
    this.#log = log
  }

  /** Undefined means that the listener is closed. Only a change is logged. */
  set(listener: ListenerName, address: Address | undefined): void {
    const old = this.#open.get(listener)
    if (address === undefined) this.#open.delete(listener)
    else if (old?.host !== address.host || old.port !== address.port) {
      const { host, port } = address
      this.#open.set(listener, { host, port })
      const message = `listening on ${describeListen(address)} for ${uses[listener]}`
      this.#log.info({ listener, host, port }, message)
    }
  }

  get(listener: ListenerName): Address | undefined {
    return this.#open.get(listener)
  }

  list(): { readonly address: Address; readonly use: string }[] {
    return [...this.#open].map(([listener, address]) => ({ address, use: uses[listener] }))
  }
}
