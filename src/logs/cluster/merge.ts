/** Merges the output of several nodes, by line number and then by node. Pure. */

import type { NodeId } from '../../raft/core/types.ts'
import type { LogLine } from '../local/log-line.ts'
import type { Range } from '../local/search.ts'

export interface NodeLine extends LogLine {
  /** The node that printed the line. */
  readonly node: NodeId
}

/** The position of a line among those of all nodes. */
export interface Cursor {
  readonly number: number
  readonly node: NodeId
}

/** Both are exclusive. */
export interface Bounds {
  readonly after?: Cursor | undefined
  readonly before?: Cursor | undefined
}

/** How far a node's lines have been read and merged. */
export interface Progress {
  readonly node: NodeId
  /** Read and not yet merged; the next one is last. */
  lines: LogLine[]
  /** Not yet read. */
  rest: Range | undefined
}

/** The numbers within the bounds on a node whose newest line is at most `lastNumber`. */
export function rangeOn(node: NodeId, lastNumber: number, { after, before }: Bounds): Range {
  const end = before === undefined ? Infinity : before.number + (node < before.node ? 1 : 0)
  return {
    after: after === undefined ? 0 : Math.max(after.number - (node > after.node ? 1 : 0), 0),
    before: Math.min(end, lastNumber + 1),
  }
}

/** Takes lines in order, until the next one may be in a range that has not been read. */
export function takeInOrder(nodes: readonly Progress[], isBackward: boolean): NodeLine[] {
  const sign = isBackward ? -1 : 1
  const taken: NodeLine[] = []
  for (;;) {
    let next: Progress | undefined
    let nextNumber = 0
    for (const one of nodes) {
      const number = nextNumberOf(one, isBackward)
      if (number === undefined) continue
      if (next === undefined || sign * (number - nextNumber || one.node - next.node) < 0) {
        next = one
        nextNumber = number
      }
    }
    const line = next?.lines.pop()
    if (next === undefined || line === undefined) return taken
    taken.push({ ...line, node: next.node })
  }
}

/** The nearest number that a node's next line can have; undefined at the end. */
function nextNumberOf({ lines, rest }: Progress, isBackward: boolean): number | undefined {
  return lines.at(-1)?.number ?? (rest && (isBackward ? rest.before - 1 : rest.after + 1))
}
