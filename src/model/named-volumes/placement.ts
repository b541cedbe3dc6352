/** Chooses the node for a volume. Pure. */

import type { Volume } from '../volumes/volume.ts'

export type PlacedVolume = Pick<Volume, 'name' | 'home' | 'move'>

/** A volume that is being moved counts for its target. Without `names`, all volumes count. */
export function countOn(
  node: number,
  volumes: readonly PlacedVolume[],
  names?: readonly string[],
): number {
  return volumes.filter(
    ({ name, home, move }) => (move?.to ?? home) === node && (names?.includes(name) ?? true),
  ).length
}

/**
 * Sorts nodes by how many of the volumes `apartFrom` they have, and then by all their volumes.
 * Applying `volume.create` depends on this order, so changing it needs a new command version.
 */
export function rankNodes(
  nodes: readonly number[],
  volumes: readonly PlacedVolume[],
  apartFrom: readonly string[],
): number[] {
  const compare = (a: number, b: number, names?: readonly string[]): number =>
    countOn(a, volumes, names) - countOn(b, volumes, names)
  return nodes.toSorted((a, b) => compare(a, b, apartFrom) || compare(a, b))
}
