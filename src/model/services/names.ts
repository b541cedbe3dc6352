/** The names by which the instances of an app reach its services, as in `db:5432`. Pure. */
import { createHash } from 'node:crypto'
import type { Config } from '../objects.ts'

/** The port at which a name leads to the balancer, unless it is a private port. */
export const httpPort = 80

/**
 * Undefined if the name of the service cannot be a host name. One with a dot could hide a public
 * domain, and resolvers take a number for an address.
 */
export function serviceNameOf(fnName: string): string | undefined {
  const name = fnName.toLowerCase()
  const isUsable = /^\w[\w-]{0,62}$/.test(name) && !/^(?:\d+|0x[\da-f]+|localhost)$/.test(name)
  return isUsable ? name : undefined
}

/** The same `seed` gives the same address, unless that is taken. Hosts use 127.0.x.x themselves. */
export function nameAddressOf(seed: string, taken: ReadonlySet<string>): string {
  const hash = createHash('sha256').update(seed).digest()
  const address = `127.${[0, 1, 2].map(at => 1 + (hash.readUInt8(at) % 254)).join('.')}`
  return taken.has(address) ? nameAddressOf(`${seed}+`, taken) : address
}

/** Whether a variable has the name as a host: in a URL, before a port, or as in `PGHOST=db`. */
export function namesHost(config: Config, fnName: string): boolean {
  const name = serviceNameOf(fnName)
  if (name === undefined) return false
  const inUrl = `(?://|@)${name}(?::\\d+)?(?:$|[/?,\\s])`
  const withPort = `(?:^|[=,(\\s])${name}:\\d+(?:$|[/,)\\s])`
  const asHost = new RegExp(`${inUrl}|${withPort}`, 'i')
  return Object.entries(config).some(
    ([key, value]) => asHost.test(value) || (/host/i.test(key) && value.toLowerCase() === name),
  )
}
