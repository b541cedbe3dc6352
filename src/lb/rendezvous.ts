/**
 * Weighted rendezvous hashing: each function has its own order of the nodes, and a node comes first
 * for a share of the functions that is proportional to its weight. When a node joins or leaves, the
 * others keep their relative order, so only the functions of that node move.
 */

/** FNV-1a over the text, then mixed so that ids which differ in one character share nothing. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5
  for (let index = 0; index < text.length; index += 1) {
    hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193)
  }
  return mix(hash)
}

/** The finalizer of MurmurHash3: each bit of the input changes half of the output's. */
function mix(value: number): number {
  let hash = value
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35)
  return (hash ^ (hash >>> 16)) >>> 0
}

/**
 * Returns a node's sort key in a function's order; the smallest comes first. It is a draw from an
 * exponential distribution with the weight as its rate, so each node has the smallest with a
 * probability equal to its share of all weights. A node of weight 0 comes last.
 */
export function distanceOf(fnHash: number, nodeId: number, weight: number): number {
  const uniform = (mix(fnHash ^ mix(nodeId + 0x9e3779b9)) + 0.5) / 2 ** 32
  return -Math.log(uniform) / weight
}
