/** An nftables table with fixed rules, whose sets change. Each change is synchronous. */
import { close } from 'node:fs'
import { bindToRandomPortId, openNetlink, request } from '../netlink.ts'
import { NETLINK_NETFILTER } from './constants.ts'
import {
  type Element,
  elementMessage,
  encodeBatch,
  type Message,
  type TableDefinition,
  tableMessages,
} from './messages.ts'

export class Table<SetName extends string> implements Disposable {
  readonly #definition: TableDefinition<SetName>
  readonly #fd: number
  /** The ids of the elements that each holder has. */
  readonly #held = new Map<object, Set<string>>()
  /** The holders of each element, by its id. In a map, the value of the latest one counts. */
  readonly #holders = new Map<string, Map<object, Element<SetName>>>()
  #isClosed = false

  /** Creates it in the calling thread's network namespace. Throws `SyscallError`. */
  constructor(definition: TableDefinition<SetName>) {
    this.#definition = definition
    this.#fd = openNetlink(NETLINK_NETFILTER)
    try {
      // The kernel knows the owner by its port id. It frees that id before it deletes the owner's
      // tables, so the closing of an earlier socket could delete this one.
      bindToRandomPortId(this.#fd)
      this.#commit(tableMessages(definition))
    } catch (cause) {
      this[Symbol.dispose]()
      throw cause
    }
  }

  /** Replaces the elements of `holder`. Those that others hold stay. Throws `SyscallError`. */
  assign(holder: object, elements: readonly Element<SetName>[]): void {
    if (this.#isClosed) return
    const wanted = new Map(elements.map(one => [[one.set, ...one.key].join(' '), one]))
    const held = this.#held.getOrInsert(holder, new Set())
    for (const id of new Set([...wanted.keys(), ...held])) {
      this.#put(holder, id, wanted.get(id))
      if (wanted.has(id)) held.add(id)
      else held.delete(id)
    }
    if (held.size === 0) this.#held.delete(holder)
  }

  /** A table without an owner stays as it is. */
  [Symbol.dispose](): void {
    // The kernel may wait for an RCU grace period, which must not block the event loop.
    if (!this.#isClosed) close(this.#fd)
    this.#isClosed = true
  }

  #put(holder: object, id: string, element: Element<SetName> | undefined): void {
    const holders = new Map(this.#holders.get(id))
    const before = [...holders.values()].at(-1)
    if (element === undefined) holders.delete(holder)
    else holders.set(holder, element)
    const after = [...holders.values()].at(-1)
    if (!Bun.deepEquals(before, after)) {
      this.#commit([
        ...(before ? [elementMessage(this.#definition, 'delete', before)] : []),
        ...(after ? [elementMessage(this.#definition, 'add', after)] : []),
      ])
    }
    if (holders.size === 0) this.#holders.delete(id)
    else this.#holders.set(id, holders)
  }

  #commit(messages: readonly Message[]): void {
    request(this.#fd, 'nftables', encodeBatch(messages))
  }
}
