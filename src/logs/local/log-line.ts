/** A line of a function's output, and the filter that selects lines. Pure. */

export type Stream = 'stdout' | 'stderr'

/** Stored with the lines, so that the names outlive the function. */
export interface LogSource {
  readonly appId: string
  readonly appName: string
  readonly fnId: string
  readonly fnName: string
}

/** What wrote a line. Releases up to 0.6.0 recorded neither field. */
export interface LineOrigin {
  /** Such as `web`, `worker.1`, `release` or `trial`. The instances of a function have no name. */
  readonly process?: string | undefined
  /** The number of the function's version. */
  readonly version?: number | undefined
}

export interface LogLine extends LogSource, LineOrigin {
  /** `''` for output before the instance's first call. */
  readonly callId: string
  readonly timeMs: number
  readonly stream: Stream
  readonly text: string
  /**
   * Orders the lines of all nodes: the time in microseconds, raised until it is above that of the
   * node's previous line. 0 for a line that is not stored.
   */
  readonly number: number
}

/** A line must match every field that is set. Peers exchange it as JSON. */
export interface LogFilter {
  readonly appIds?: readonly string[] | undefined
  readonly fnId?: string | undefined
  readonly callId?: string | undefined
  /** Inclusive. */
  readonly sinceMs?: number | undefined
  /** Exclusive. */
  readonly untilMs?: number | undefined
  readonly stream?: Stream | undefined
  /** Literal text. */
  readonly grep?: string | undefined
  readonly ignoresCase?: boolean | undefined
  /** One process, such as `worker.1`, or all of a type, such as `worker`. */
  readonly process?: string | undefined
  readonly version?: number | undefined
}

export const numbersPerMs = 1000

export function sourceOf(from: Partial<LogSource>): LogSource {
  const { appId = '', appName = '', fnId = '', fnName = '' } = from
  return { appId, appName, fnId, fnName }
}

/** The text of a line that fnd inserts to report missing output. */
export function noticeText(text: string): string {
  return `----- ${text} -----`
}

export function matchesSource(
  { appIds, fnId }: LogFilter,
  source: Pick<LogSource, 'appId' | 'fnId'>,
): boolean {
  if (fnId !== undefined && fnId !== source.fnId) return false
  return appIds === undefined || appIds.includes(source.appId)
}

export function matchesOrigin({ process, version }: LogFilter, origin: LineOrigin): boolean {
  if (version !== undefined && version !== origin.version) return false
  if (process === undefined || process === origin.process) return true
  return process === origin.process?.replace(/\.\d+$/, '')
}

export function matchesTime({ sinceMs = 0, untilMs = Infinity }: LogFilter, timeMs: number) {
  return timeMs >= sinceMs && timeMs < untilMs
}

/** Searches the text that is shown, which lacks the codes for colours and links. */
export function textMatcher(filter: LogFilter): (text: string) => boolean {
  const matches = rawTextMatcher(filter)
  return filter.grep === undefined ? matches : text => matches(Bun.stripANSI(text))
}

export function rawTextMatcher({ grep, ignoresCase }: LogFilter): (text: string) => boolean {
  if (grep === undefined) return () => true
  if (ignoresCase !== true) return text => text.includes(grep)
  const pattern = new RegExp(RegExp.escape(grep), 'i')
  return text => pattern.test(text)
}

export function lineMatcher(filter: LogFilter): (line: LogLine) => boolean {
  const matchesText = textMatcher(filter)
  return line =>
    matchesSource(filter, line) &&
    matchesTime(filter, line.timeMs) &&
    matchesOrigin(filter, line) &&
    (filter.callId === undefined || filter.callId === line.callId) &&
    (filter.stream === undefined || filter.stream === line.stream) &&
    matchesText(line.text)
}

/** An estimate of the memory that a decoded line takes. */
export function weightOf({ text }: LogLine): number {
  return text.length + 200
}
