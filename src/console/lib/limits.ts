/** The limits that the console edits, and their forms in the API. Pure. */
import type { WireFnMatch } from '../../wire/functions.ts'
import type { FnFields, WireApp, WireFn } from '../../wire/objects.ts'

export interface Limit {
  readonly flag: string
  readonly label: string
  readonly unit?: string
  /** The function's field. Other limits are the annotation `fnd.io/<flag>`. */
  readonly field?: 'memory' | 'timeout' | 'idle_timeout'
  /** What it means if the annotation is absent. */
  readonly absent?: string
  /** The stored value for an input of 1. */
  readonly scale?: number
  /** The largest input. The server checks the range of the other limits. */
  readonly max?: number
  readonly restarts?: true
}

export const limits: readonly Limit[] = [
  { flag: 'memory', label: 'Memory', unit: 'MiB', field: 'memory', restarts: true },
  { flag: 'cpus', label: 'CPU cores', absent: 'No limit', scale: 1000, max: 1024, restarts: true },
  { flag: 'timeout', label: 'Timeout', unit: 's', field: 'timeout' },
  { flag: 'idle-timeout', label: 'Idle timeout', unit: 's', field: 'idle_timeout' },
  { flag: 'min-instances', label: 'Min instances', absent: '0' },
  { flag: 'max-instances', label: 'Max instances', absent: 'Default', max: 1000 },
  { flag: 'concurrency', label: 'Concurrency', absent: 'Default', restarts: true },
]

type Stored = Pick<WireFn, 'memory' | 'timeout' | 'idle_timeout' | 'annotations'>

export function annotationOf({ flag }: Limit): string {
  return `fnd.io/${flag}`
}

/** `''` if it is not set. */
export function textOf(fn: Stored, limit: Limit): string {
  const value = limit.field ? fn[limit.field] : fn.annotations?.[annotationOf(limit)]
  return value === undefined ? '' : String(Number(value) / (limit.scale ?? 1))
}

function problemOf({ label, field, scale, max }: Limit, text: string): string | undefined {
  // The API would take 0 in a field for no change.
  if (field)
    return /^[1-9]\d{0,8}$/.test(text) ? undefined : `${label} must be a whole number above 0.`
  if (max !== undefined && text !== '' && (Number(text) <= 0 || Number(text) > max))
    return `${label} must be from ${1 / (scale ?? 1)} to ${max}, or empty.`
  if (scale)
    return /^\d{0,9}(\.\d{1,3})?$/.test(text) ? undefined : `${label} must be a number such as 0.5.`
  return /^\d{0,9}$/.test(text) ? undefined : `${label} must be a whole number, or empty.`
}

export interface LimitChange {
  readonly body: FnFields
  readonly flags: Readonly<Record<string, string>>
  readonly restarts: boolean
  readonly problem: string | undefined
}

/** Has only what was edited, so that it keeps what someone else has changed meanwhile. */
export function changeOf(fn: Stored, texts: Readonly<Record<string, string>>): LimitChange {
  const edits = limits.flatMap(limit => {
    const text = texts[limit.flag]?.trim()
    return text === undefined || text === textOf(fn, limit) ? [] : { limit, text }
  })
  const body: FnFields = {}
  for (const { limit, text } of edits) {
    const value = Math.round(Number(text) * (limit.scale ?? 1))
    if (limit.field) body[limit.field] = value
    else body.annotations = { ...body.annotations, [annotationOf(limit)]: text && value }
  }
  return {
    body,
    flags: Object.fromEntries(edits.map(({ limit, text }) => [limit.flag, text])),
    restarts: edits.some(({ limit }) => limit.restarts),
    problem: edits.map(({ limit, text }) => problemOf(limit, text)).find(Boolean),
  }
}

/** In MiB. Infinity if there is none. */
export function memoryLimitOf(fn: Pick<WireFnMatch, 'memory' | 'limits_memory'>): number {
  return fn.limits_memory ? fn.memory : Infinity
}

export const quotaAnnotation = 'fnd.io/memory-quota'

/** In MiB on each node. */
export function quotaOf({ annotations }: WireApp): number | undefined {
  return Number(annotations?.[quotaAnnotation]) || undefined
}
