/** The history's queries, and the periods that it keeps. Pure. */

export const minuteMs = 60_000
export const hourMs = 3_600_000
export const dayMs = 24 * hourMs

export type Resolution = typeof minuteMs | typeof hourMs

/** A little more than a day and a month, so that a query for a whole one finds its first step. */
export const keptMs: Readonly<Record<Resolution, number>> = {
  [minuteMs]: dayMs + hourMs,
  [hourMs]: 32 * dayMs,
}

/** The subject under which the totals of all functions are stored. */
export const everything = '*'

interface Range {
  /** Multiples of the step. `toMs` is excluded. */
  readonly fromMs: number
  readonly toMs: number
  readonly stepMs: number
}

/** A query whose result has a row for each step with figures, keyed by the step's start. */
export interface SeriesQuery extends Range {
  readonly kind: 'series'
  /** The id of a function or an app, or `everything`. */
  readonly subject: string
}

/** A query whose result has a row for each function with figures, keyed by the function's id. */
export interface FunctionsQuery extends Range {
  readonly kind: 'functions'
  readonly appId: string | undefined
}

/** Sent to peers as JSON. */
export type Query = SeriesQuery | FunctionsQuery

export function resolutionOf({ stepMs }: Range): Resolution {
  return stepMs % hourMs === 0 ? hourMs : minuteMs
}

export function floorTo(ms: number, stepMs: number): number {
  return Math.floor(ms / stepMs) * stepMs
}

/** The whole steps that cover two times. */
export function rangeOf(sinceMs: number, untilMs: number, stepMs: number): Range {
  return { fromMs: floorTo(sinceMs, stepMs), toMs: floorTo(untilMs, stepMs) + stepMs, stepMs }
}

export function isQuery(value: unknown): value is Query {
  const { kind, subject, appId = '', fromMs, toMs, stepMs } = Object(value)
  const name = kind === 'series' ? subject : kind === 'functions' ? appId : undefined
  const isTime = (ms: number) => Number.isSafeInteger(ms) && ms >= 0 && ms % minuteMs === 0
  return typeof name === 'string' && [fromMs, toMs, stepMs].every(isTime) && stepMs > 0
}

/** Whether a query needs the figures of this function. */
export function covers(query: Query, fnId: string, appId: string): boolean {
  if (query.kind === 'functions') return query.appId === undefined || query.appId === appId
  return query.subject === everything || query.subject === appId || query.subject === fnId
}
