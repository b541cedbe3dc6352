/**
 * What the history knows about one period. Figures of different periods, functions and nodes merge
 * without loss. Pure.
 */

export interface Figures {
  readonly calls: number
  readonly errors: number
  readonly coldStarts: number
  /** Time spent waiting for a slot, summed over the calls. */
  readonly waitMs: number
  readonly waitMsMax: number
  /** Queued calls that failed for good. */
  readonly queueFailures: number
  /** The most unfinished queued calls that were seen. */
  readonly queueDepth: number
  /** Calls that the rate limit refused. They are not among `calls`. */
  readonly rateLimited: number
  /** An error code, or a status; `''` if there was no error. */
  readonly lastError: string
  readonly lastErrorMs: number
  /** What the function threw at its last error; `''` if that is unknown. */
  readonly lastException: string
  /** The latency histogram: bucket and count alternate, by ascending bucket. */
  readonly latency: readonly number[]
  /** A function's version and its errors alternate, by ascending version. Some errors have none. */
  readonly versionErrors: readonly number[]
}

export const noFigures: Figures = {
  calls: 0,
  errors: 0,
  coldStarts: 0,
  waitMs: 0,
  waitMsMax: 0,
  queueFailures: 0,
  queueDepth: 0,
  rateLimited: 0,
  lastError: '',
  lastErrorMs: 0,
  lastException: '',
  latency: [],
  versionErrors: [],
}

/** The middle of a bucket is within 2^(1/16), or 4.5%, of every value in it. Stored on disk. */
const bucketsPerDoubling = 8
const lowestMs = 1 / 64
/** Up to 37 hours. */
export const bucketCount = 33 * bucketsPerDoubling

export function bucketOf(ms: number): number {
  if (!(ms > lowestMs)) return 0
  return Math.min(bucketCount - 1, Math.floor(Math.log2(ms / lowestMs) * bucketsPerDoubling))
}

/** The latency that `share` of the calls did not exceed; undefined without calls. */
export function percentileMs({ latency }: Figures, share: number): number | undefined {
  let total = 0
  for (let at = 1; at < latency.length; at += 2) total += latency[at] ?? 0
  for (let at = 0, seen = 0; at < latency.length; at += 2) {
    seen += latency[at + 1] ?? 0
    if (seen >= total * share)
      return lowestMs * 2 ** (((latency[at] ?? 0) + 0.5) / bucketsPerDoubling)
  }
  return undefined
}

/** The errors of versions other than these. */
export function errorsOutside({ versionErrors }: Figures, versions: readonly number[]): number {
  let errors = 0
  for (let at = 0; at < versionErrors.length; at += 2)
    if (!versions.includes(versionErrors[at] ?? 0)) errors += versionErrors[at + 1] ?? 0
  return errors
}

/** Merges periods or nodes. All nodes see the same queue, so its depth is not a sum. */
export function merge(a: Figures, b: Figures): Figures {
  const { lastError, lastErrorMs, lastException } = b.lastErrorMs > a.lastErrorMs ? b : a
  return {
    calls: a.calls + b.calls,
    errors: a.errors + b.errors,
    coldStarts: a.coldStarts + b.coldStarts,
    waitMs: a.waitMs + b.waitMs,
    waitMsMax: Math.max(a.waitMsMax, b.waitMsMax),
    queueFailures: a.queueFailures + b.queueFailures,
    queueDepth: Math.max(a.queueDepth, b.queueDepth),
    rateLimited: a.rateLimited + b.rateLimited,
    lastError,
    lastErrorMs,
    lastException,
    latency: mergeHistograms(a.latency, b.latency),
    versionErrors: mergeHistograms(a.versionErrors, b.versionErrors),
  }
}

/** Merges different functions in the same period on one node. */
export function addFunction(a: Figures, b: Figures): Figures {
  return { ...merge(a, b), queueDepth: a.queueDepth + b.queueDepth, versionErrors: [] }
}

export function mergeInto<K>(all: Map<K, Figures>, key: K, more: Figures, how = merge): void {
  const known = all.get(key)
  all.set(key, known === undefined ? more : how(known, more))
}

function mergeHistograms(a: readonly number[], b: readonly number[]): number[] {
  const merged: number[] = []
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    const bucket = Math.min(a[i] ?? Infinity, b[j] ?? Infinity)
    let count = 0
    if (a[i] === bucket) {
      count += a[i + 1] ?? 0
      i += 2
    }
    if (b[j] === bucket) {
      count += b[j + 1] ?? 0
      j += 2
    }
    merged.push(bucket, count)
  }
  return merged
}

/** One line of JSON, which is stored and sent to peers. New fields go at the end. */
export function encodeFigures(figures: Figures): string {
  const { calls, errors, coldStarts, waitMs, waitMsMax, queueFailures, queueDepth } = figures
  const numbers = [calls, errors, coldStarts, waitMs, waitMsMax, queueFailures, queueDepth]
  const rounded = [...numbers, figures.rateLimited].map(value => Math.round(value * 100) / 100)
  const { lastError, lastException, versionErrors } = figures
  // Released versions accept only numbers at the end, so this list is flat and has its length.
  if (versionErrors.length > 0) rounded.push(versionErrors.length, ...versionErrors)
  const error = lastException === '' ? lastError : [lastError, lastException]
  return JSON.stringify([figures.latency, error, figures.lastErrorMs, ...rounded])
}

/** Throws `SyntaxError` for any other text. */
export function decodeFigures(text: string): Figures {
  const parsed: unknown = JSON.parse(text)
  const [latency, error, ...numbers] = Array.isArray(parsed) ? parsed : []
  const [lastError, lastException] = Array.isArray(error) ? error : [error, '']
  const isValid =
    Array.isArray(latency) &&
    typeof lastError === 'string' &&
    typeof lastException === 'string' &&
    numbers.length >= 8 &&
    latency.every(isAmount) &&
    numbers.every(isAmount)
  if (!isValid) throw new SyntaxError('malformed figures')
  const [lastErrorMs, calls, errors, coldStarts, waitMs, waitMsMax, queueFailures, queueDepth] =
    numbers
  return {
    calls,
    errors,
    coldStarts,
    waitMs,
    waitMsMax,
    queueFailures,
    queueDepth,
    rateLimited: numbers[8] ?? 0,
    lastError,
    lastErrorMs,
    lastException,
    latency,
    versionErrors: numbers.slice(10, 10 + (numbers[9] ?? 0)),
  }
}

/** The upper limit is that of a `Date`. */
function isAmount(value: unknown): boolean {
  return typeof value === 'number' && value >= 0 && value <= 8.64e15
}
