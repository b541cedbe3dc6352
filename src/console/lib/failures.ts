/** Groups failures by their error. Pure. */
import type { WireCall } from '../../wire/calls.ts'
import type { WireHistory } from '../../wire/history.ts'

export interface Cause {
  /** What fnd saw, such as a status or a timeout. */
  readonly error?: string | undefined
  /** The first line of what the function threw. */
  readonly exception?: string | undefined
}

export interface Failure extends Cause {
  readonly time: string
  /** The number of calls that it stands for. */
  readonly count: number
  /** The failures of different functions are not grouped. */
  readonly fn?: string
}

export interface FailureGroup<T extends Failure> {
  readonly key: string
  readonly count: number
  readonly first: T
  readonly last: T
  /** Newest first. */
  readonly all: readonly T[]
}

/** Leaves out what differs from call to call: ids, numbers and mail addresses, but no status. */
function patternOf(exception: string): string {
  return exception
    .replace(/\S+@\S+/g, '#')
    .replace(/\b((?:status|code|HTTP):? \d+)\b|[\w-]+/gi, (word, status) =>
      !status && /\d/.test(word) && !/(Error|Exception)$/.test(word) ? '#' : word,
    )
}

/** The largest group comes first. */
export function groupFailures<T extends Failure>(failures: readonly T[]): FailureGroup<T>[] {
  const newestFirst = failures.toSorted((a, b) => Date.parse(b.time) - Date.parse(a.time))
  const keyOf = ({ fn = '', error, exception }: T) =>
    `${fn} ${exception ? patternOf(exception) : error}`
  return [...Map.groupBy(newestFirst, keyOf)]
    .flatMap(([key, all]) => {
      const [last, first] = [all[0], all.at(-1)]
      const count = all.reduce((sum, one) => sum + one.count, 0)
      return first && last ? { key, count, first, last, all } : []
    })
    .sort((a, b) => b.count - a.count)
}

export type CallFailure = Failure & { readonly fn: string; readonly callId: string }

/** A queued call counts by its last attempt. */
export function failureOfCall(call: WireCall): CallFailure {
  const { error = 'unknown error', exception } = call.attempts.at(-1) ?? {}
  const time = call.ended_at ?? call.created_at
  return { error, exception, time, count: 1, fn: call.function ?? call.fn_id, callId: call.call_id }
}

/** `versions` are those that the failure may have begun with, oldest first. */
export type StepFailure = Failure & { readonly versions: readonly number[] }

/** Only a step's last error has a time, so any earlier deploy in that step may be the cause. */
function suspectVersions(
  deploys: NonNullable<WireHistory['deploys']>,
  start: string,
  end: string,
): number[] {
  const before = deploys.filter(one => Date.parse(one.time) <= Date.parse(end))
  const within = before.filter(one => Date.parse(one.time) >= Date.parse(start))
  return (within.length > 0 ? within : before.slice(0, 1)).map(one => one.version).reverse()
}

export function versionsText(versions: readonly number[]): string {
  const names = versions.map(version => `v${version}`)
  return names.length > 2 ? `one of ${names[0]} to ${names.at(-1)}` : names.join(' or ')
}

/** The history keeps only the last error of each step, so all errors of a step count as that. */
export function failuresOfHistory({ items, deploys }: WireHistory): StepFailure[] {
  return items.flatMap(
    ({
      time: start,
      errors: count,
      last_error: code,
      last_error_at: time,
      last_exception: exception,
    }) => {
      if (count === 0 || !code || !time) return []
      return {
        error: /^\d+$/.test(code) ? `status ${code}` : code,
        exception,
        time,
        count,
        versions: suspectVersions(deploys ?? [], start, time),
      }
    },
  )
}
