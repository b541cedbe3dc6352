/** What a node leaves open if its host allows no firewall. Pure. */

/** The reason for each gap. All fields are absent if the firewall enforces everything. */
export interface FirewallGaps {
  readonly node?: string | undefined
  readonly containers?: string | undefined
  /** Apps are closed to each other, but connections to service names are refused. */
  readonly names?: string | undefined
}

/** Returns an empty string if there are no gaps. */
export function describeAllGaps(gaps: FirewallGaps): string {
  return [describeGaps(gaps), describeHostGap(gaps), describeNameGap(gaps)]
    .filter(Boolean)
    .join('; ')
}

function describeHostGap({ node, containers }: FirewallGaps): string | undefined {
  if (node !== undefined) return "apps reach the host's own servers and the metadata service"
  return containers && 'containers reach the metadata service'
}

function describeNameGap({ names }: FirewallGaps): string | undefined {
  return names && `connections to service names such as db:5432 are refused (${names})`
}

export function describeGaps({ node, containers }: FirewallGaps): string | undefined {
  const fromOutside = 'as can other machines if the host forwards packets'
  if (node !== undefined) {
    return (
      'all private ports and the ports of instances are open to other apps, which can also reach ' +
      `containers, ${fromOutside}; service names such as db:5432 do not resolve (${node})`
    )
  }
  if (containers === undefined) return undefined
  return (
    `containers are open: other apps can reach them, ${fromOutside}; service names such as ` +
    `db:5432 do not resolve in them (${containers})`
  )
}
