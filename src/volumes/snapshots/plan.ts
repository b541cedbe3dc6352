/** Decides in which order the volumes of an app get their snapshots. Pure. */

import { allServersOf, clientsFirst, type ServerGraph } from '../../model/services/order.ts'

/** For each volume, the volumes of the servers that its services use. */
export type VolumeServers = ReadonlyMap<string, readonly string[]>

/** The volumes that one node takes at one instant, with servers before their clients. */
export interface Step {
  readonly node: number
  readonly names: readonly string[]
}

/** The result has no cycles, and lists each volume after those of its servers. */
export function volumeServersOf<F>(
  graph: ServerGraph<F>,
  volumeOf: (fn: F) => string | undefined,
): VolumeServers {
  const left = new Map<string, string[]>()
  for (const fn of clientsFirst(graph).reverse().flat()) {
    const name = volumeOf(fn)
    if (name === undefined) continue
    const servers = [...allServersOf(graph, fn)].flatMap(server => volumeOf(server) ?? [])
    left.set(name, [...(left.get(name) ?? []), ...servers.filter(server => server !== name)])
  }
  const sorted = new Map<string, string[]>()
  const isSorted = (name: string): boolean => sorted.has(name)
  for (;;) {
    const entries = [...left]
    // Shared volumes can form a cycle. The volume of the service that stops last then goes first.
    const next = entries.find(([, servers]) => servers.every(isSorted)) ?? entries[0]
    if (next === undefined) return sorted
    const [name, servers] = next
    sorted.set(name, [...new Set(servers)].filter(isSorted))
    left.delete(name)
  }
}

/** A node gets a second step only if a volume of another node must come between two of its own. */
export function planSteps(
  volumes: readonly { readonly name: string; readonly home: number }[],
  servers: VolumeServers,
): Step[] {
  const order = [...servers.keys()]
  let left = volumes.toSorted((a, b) => order.indexOf(a.name) - order.indexOf(b.name))
  const readyOn = (node: number): Step => {
    const names: string[] = []
    const isTaken = (server: string): boolean =>
      names.includes(server) || !left.some(({ name }) => name === server)
    for (const { name, home } of left)
      if (home === node && (servers.get(name) ?? []).every(isTaken)) names.push(name)
    return { node, names }
  }
  const isWhole = ({ node, names }: Step): boolean =>
    left.every(({ name, home }) => home !== node || names.includes(name))
  const steps: Step[] = []
  for (;;) {
    const candidates = Array.from(new Set(left.map(({ home }) => home)), readyOn)
    const step = candidates.find(isWhole) ?? candidates[0]
    if (step === undefined) return steps
    steps.push(step)
    left = left.filter(({ name }) => !step.names.includes(name))
  }
}
