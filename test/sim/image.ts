/**
 * A model of a log's contents, computed from its writes alone. The real log is compared with it
 * while it runs and after each start.
 */

import type { Entry, HardState } from '../../src/raft/core/types.ts'
import type { Identity, LogStore, LogWrite } from '../../src/raft/ports.ts'

export interface LogImage {
  readonly hardState: HardState
  readonly baseIndex: number
  readonly baseTerm: number
  readonly entries: readonly Entry[]
  readonly installing: string
  /** The log may drop entries up to this index at any time. */
  readonly droppable: number
}

export const emptyLog: LogImage = {
  hardState: { term: 0, vote: 0, commit: 0 },
  baseIndex: 0,
  baseTerm: 0,
  entries: [],
  installing: '',
  droppable: 0,
}

export function lastIndexOf(log: LogImage): number {
  return log.baseIndex + log.entries.length
}

export function termOf(log: LogImage, index: number): number | undefined {
  if (index === log.baseIndex) return log.baseTerm
  return log.entries[index - log.baseIndex - 1]?.term
}

/** Returns the image after this write, which drops nothing at the front except on a reset. */
export function applyWrite(log: LogImage, write: LogWrite): LogImage {
  const { hardState, reset, isInstalled, dropThrough } = write
  const droppable = Math.max(log.droppable, dropThrough)
  const installing = isInstalled === true ? '' : log.installing
  let after = { ...log, hardState, installing, droppable }
  if (reset !== undefined) {
    const { index, term, data } = reset
    const base = { baseIndex: index, baseTerm: term, droppable: index }
    after = { ...after, ...base, entries: [], installing: data }
  }
  const [first] = write.entries
  if (first === undefined) return after
  const kept = after.entries.slice(0, first.index - after.baseIndex - 1)
  return { ...after, entries: [...kept, ...write.entries] }
}

/** Returns the image without the entries before `firstIndex`. */
export function dropBefore(log: LogImage, firstIndex: number): LogImage {
  const count = firstIndex - 1 - log.baseIndex
  if (count <= 0) return log
  const baseTerm = log.entries[count - 1]?.term ?? log.baseTerm
  return { ...log, baseIndex: firstIndex - 1, baseTerm, entries: log.entries.slice(count) }
}

export type ReadLog = Omit<LogStore, 'write' | 'hasRoom' | 'close'> & {
  readonly identity: Identity
}

/** Compares the metadata of `log` without reading entries; undefined if it matches the image. */
export function metadataDifference(log: ReadLog, image: LogImage): string | undefined {
  const { hardState, firstIndex, lastIndex, installing } = log
  const { term, vote, commit } = image.hardState
  if (hardState.term !== term || hardState.vote !== vote || hardState.commit !== commit) {
    return `hard state ${JSON.stringify(hardState)}, not ${JSON.stringify(image.hardState)}`
  }
  if (lastIndex !== lastIndexOf(image)) {
    return `the last index ${lastIndex}, not ${lastIndexOf(image)}`
  }
  if (firstIndex <= image.baseIndex) return `${firstIndex}, which left it before`
  if (firstIndex - 1 > Math.max(image.droppable, image.baseIndex)) {
    return `nothing before ${firstIndex}, although only ${image.droppable} may have left`
  }
  if (installing !== image.installing) return `${installing} to install, not ${image.installing}`
  const baseTerm = termOf(image, firstIndex - 1)
  if (log.term(firstIndex - 1) !== baseTerm) return `another term than ${baseTerm} at its base`
  return undefined
}

/** Compares the whole log with the image. Throws `StartError` at an unreadable record. */
export function difference(log: ReadLog, image: LogImage): string | undefined {
  const found = metadataDifference(log, image)
  if (found !== undefined) return found
  for (let index = log.firstIndex; index <= log.lastIndex;) {
    const entries = log.read(index, Number.POSITIVE_INFINITY)
    const other = firstMismatch(image, entries)
    if (other !== undefined) return other
    index += entries.length
  }
  return undefined
}

/** Returns the first of these entries that the image does not hold. */
export function firstMismatch(image: LogImage, entries: readonly Entry[]): string | undefined {
  for (const entry of entries) {
    const own = image.entries[entry.index - image.baseIndex - 1]
    const isSame =
      own !== undefined &&
      (own === entry ||
        (own.index === entry.index &&
          own.term === entry.term &&
          own.kind === entry.kind &&
          Buffer.compare(own.bytes, entry.bytes) === 0))
    if (!isSame) return `an entry ${entry.index} of term ${entry.term}, not of ${own?.term}`
  }
  return undefined
}
