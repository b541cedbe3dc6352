/** The names by which the instances of an app reach its services, as in `db:5432`. Pure. */

/** The port at which a name leads to the balancer, unless it is a private port. */
export const httpPort = 80

/**
 * Undefined if the name of the service cannot be a host name. A name with a dot could hide a public
 * domain, and resolvers take a number for an address.
 */
export function serviceNameOf(fnName: string): string | undefined {
  const name = fnName.toLowerCase()
  const isUsable = /^\w[\w-]{0,62}$/.test(name) && !/^(?:\d+|0x[\da-f]+|localhost)$/.test(name)
  return isUsable ? name : undefined
}

/** Whether a variable has the name as a host: in a URL, before a port, or as in `PGHOST=db`. */
export function namesHost(config: Readonly<Record<string, string>>, fnName: string): boolean {
  const name = serviceNameOf(fnName)
  if (name === undefined) return false
  const inUrl = `(?://|@)${name}(?::\\d+)?(?:$|[/?,\\s])`
  const withPort = `(?:^|[=,(\\s])${name}:\\d+(?:$|[/,)\\s])`
  const asHost = new RegExp(`${inUrl}|${withPort}`, 'i')
  return Object.entries(config).some(
    ([key, value]) => asHost.test(value) || (/host/i.test(key) && value.toLowerCase() === name),
  )
}
