/** How much one request may do. */
import { mebibyte } from '../../base/parse/size.ts'

export interface WorkLimits {
  /** A step is about the cost of reading one row. */
  readonly steps: number
  readonly readBytes: number
  readonly writtenRows: number
  readonly writtenBytes: number
  /** A range of more members is hidden, and its rows are left to the sweep. */
  readonly removedMembers: number
  /** Scripts may take 100 ns for each step that they are allowed, and at least this long. */
  readonly scriptMs: number
  /** Beyond the limits the request throws `LongWork`, and is not refused. */
  readonly isTrial: boolean
  /** Gets the work as it is counted. It may throw to end the request. */
  readonly onWork?: (steps: number, bytes: number) => void
}

/** Discards a request's effects, so that it can run again with `longWork`. */
export class LongWork extends Error {}

/** Made once, since recording a stack would cost more than a small request. */
const notSmall = new LongWork()

/** Ends a request on the event loop that turns out not to be small. */
export function leaveToExecutor(): never {
  throw notSmall
}

/** For changes that must fit one log entry, such as those of the sweep. */
export const entryWork: WorkLimits = {
  steps: 1_000_000,
  readBytes: 64 * mebibyte,
  writtenRows: Number.POSITIVE_INFINITY,
  writtenBytes: 5 * mebibyte,
  removedMembers: Number.POSITIVE_INFINITY,
  scriptMs: 5000,
  isTrial: false,
}

/** Other apps wait for this much. */
export const trialWork: WorkLimits = {
  ...entryWork,
  steps: 30_000,
  writtenRows: 12_000,
  removedMembers: 500,
  isTrial: true,
}

/** For the reads that a node runs on its event loop. */
export const smallWork: WorkLimits = { ...trialWork, steps: 2048, readBytes: mebibyte }

/** These limits bound the memory of the thread that runs a long request. */
export const longWork: WorkLimits = {
  steps: 10_000_000,
  readBytes: 256 * mebibyte,
  writtenRows: 2_500_000,
  writtenBytes: 256 * mebibyte,
  removedMembers: trialWork.removedMembers,
  scriptMs: 60_000,
  isTrial: false,
}

/**
 * A dump cannot be restored in parts, and writing a key is several times the work of dumping it.
 * The thread still gives up if the leader's memory runs short.
 */
export const restoreWork: WorkLimits = {
  ...longWork,
  steps: 8 * longWork.steps,
  readBytes: 8 * longWork.readBytes,
  writtenRows: 2 * longWork.steps,
  writtenBytes: 4 * longWork.writtenBytes,
}
