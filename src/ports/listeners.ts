/** Keeps the listeners of one network namespace equal to a list of ports. */

import { FndError } from '../base/errors.ts'
import { type Address, formatAddress } from '../base/parse/address.ts'
import { isSystemError } from '../linux/errors.ts'
import type { Networks } from '../model/network/separation.ts'
import type { Target } from './peer-streams.ts'

export interface PrivatePort extends Target {
  readonly appId: string
  readonly appName: string
  readonly fnName: string
  readonly address: Address
  /** The networks of its app in which the port is open. */
  readonly networks?: Networks
}

/** Throws `FndError` or a system error. */
export type Listen = (port: PrivatePort) => Disposable | undefined

export class Listeners implements Disposable {
  /** The ports that could not be opened at the last update, with the reason. */
  readonly failures = new Map<PrivatePort, string>()
  readonly #listen: Listen
  readonly #open = new Map<string, Disposable | undefined>()

  constructor(listen: Listen) {
    this.#listen = listen
  }

  /** If two ports have the same address, the first gets it. */
  update(ports: readonly PrivatePort[]): void {
    this.failures.clear()
    const wanted = new Map<string, PrivatePort>()
    const byAddress = Map.groupBy(ports, ({ address }) => formatAddress(address))
    for (const [address, [first, ...others]] of byAddress) {
      if (first !== undefined) wanted.set(`${address} ${first.fnId}`, first)
      for (const port of others) this.failures.set(port, 'another service has the same address')
    }
    for (const [key, listener] of this.#open) {
      if (wanted.has(key)) continue
      listener?.[Symbol.dispose]()
      this.#open.delete(key)
    }
    for (const [key, port] of wanted) if (!this.#open.has(key)) this.#add(key, port)
  }

  [Symbol.dispose](): void {
    this.update([])
  }

  #add(key: string, port: PrivatePort): void {
    try {
      this.#open.set(key, this.#listen(port))
    } catch (cause) {
      if (cause instanceof FndError) this.failures.set(port, cause.detail ?? cause.message)
      else if (isSystemError(cause)) this.failures.set(port, cause.message)
      else throw cause
    }
  }
}
