/** Merges the output of several nodes. Pure. */
import type { LogLine } from '../../exec/logs/call-log.ts'
import type { NodeId } from '../../raft/core/types.ts'

export interface NodeLine extends LogLine {
  /** The node that printed the line. */
  readonly node: NodeId
}

export interface NodeLines {
  readonly node: NodeId
  /** Oldest first. */
  readonly lines: readonly LogLine[]
  /** Older lines were left out. */
  readonly isCut: boolean
}

/**
 * The newest `count` lines, oldest first, by their nodes' clocks. Each node's lines keep their
 * order even if its clock stepped. The result reaches back no further than any truncated source,
 * since it would have gaps there.
 */
export function newestOf(sources: readonly NodeLines[], count: number): NodeLine[] {
  const left = sources.map(({ node, lines, isCut }) => ({ node, lines, isCut, end: lines.length }))
  const newest: NodeLine[] = []
  while (newest.length < count) {
    if (left.some(({ isCut, end }) => isCut && end === 0)) break
    let last: { readonly line: LogLine; readonly source: (typeof left)[number] } | undefined
    for (const source of left) {
      const line = source.lines[source.end - 1]
      if (line !== undefined && (last === undefined || line.timeMs >= last.line.timeMs)) {
        last = { line, source }
      }
    }
    if (last === undefined) break
    last.source.end -= 1
    newest.push({ ...last.line, node: last.source.node })
  }
  return newest.reverse()
}
