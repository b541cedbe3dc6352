/**
 * A model of keys that each hold a text, and a second, cheap check of histories that needs no
 * search: every written value is unique, so the replaced values reveal the order of the writes.
 */
import { checkHistory, type Model, type Operation, type Verdict } from './linearizability.ts'

/** `''` is the value of a key that was never written. */
export type RegisterInput =
  | { readonly kind: 'read'; readonly key: string }
  | { readonly kind: 'write'; readonly key: string; readonly value: string }
  /** Writes only if the value is the expected one. */
  | {
      readonly kind: 'swap'
      readonly key: string
      readonly expected: string
      readonly value: string
    }

/**
 * The previous value. A write may not report one (`undefined`); a swap succeeded exactly if it is
 * the expected value.
 */
export interface RegisterOutput {
  readonly before: string | undefined
}

export type RegisterOperation = Operation<RegisterInput, RegisterOutput>

const register: Model<string, RegisterInput, RegisterOutput> = {
  initial: '',
  keyOf: input => input.key,
  step(state, input, output) {
    if (output?.before !== undefined && output.before !== state) return undefined
    if (input.kind === 'read') return state
    return input.kind === 'swap' && input.expected !== state ? state : input.value
  },
  textOf: state => state,
}

/**
 * Written values must be unique within a key. Unknown reads are dropped, and so are unknown writes
 * whose value was never seen, since they can be ordered last; this keeps the search short. It
 * requires that every response to a swap has `before`.
 */
export function checkRegisters(
  history: readonly RegisterOperation[],
): Verdict<RegisterInput, RegisterOutput> {
  const seen = new Set<string>()
  for (const { input, output } of history) {
    if (output?.before !== undefined) seen.add(`${input.key} ${output.before}`)
    if (input.kind === 'swap') seen.add(`${input.key} ${input.expected}`)
  }
  const isWanted = ({ input, output }: RegisterOperation) =>
    output !== undefined || (input.kind !== 'read' && seen.has(`${input.key} ${input.value}`))
  return checkHistory(register, history.filter(isWanted))
}

/**
 * Describes each violation in the chains of predecessors, in linear time. The check is exact where
 * every write returns the previous value, and finds nothing elsewhere.
 */
export function chainViolations(history: readonly RegisterOperation[]): string[] {
  const byKey = Map.groupBy(history, operation => operation.input.key)
  return [...byKey].flatMap(([key, operations]) => chainViolationsOf(key, operations))
}

interface WriteRecord {
  readonly value: string
  /** Unknown writes have no return time. */
  readonly invokedAt: number
  readonly returnedAt: number
}

function chainViolationsOf(key: string, operations: readonly RegisterOperation[]): string[] {
  const violations: string[] = []
  const writes = new Map<string, WriteRecord>([['', { value: '', invokedAt: -1, returnedAt: -1 }]])
  /** Value → the write that replaced it. */
  const successors = new Map<string, WriteRecord>()
  for (const { input, output, invokedAt, returnedAt } of operations) {
    if (input.kind === 'read') continue
    const end = output === undefined ? Number.POSITIVE_INFINITY : returnedAt
    const record = { value: input.value, invokedAt, returnedAt: end }
    const isRefused = input.kind === 'swap' && output && output.before !== input.expected
    if (isRefused) continue
    if (writes.has(input.value)) violations.push(`${key}: ${input.value} was written twice`)
    writes.set(input.value, record)
    if (output?.before === undefined) continue
    const other = successors.get(output.before)
    if (other !== undefined) {
      violations.push(`${key}: ${other.value} and ${input.value} both replaced '${output.before}'`)
    }
    successors.set(output.before, record)
  }
  for (const { input, output, invokedAt, returnedAt } of operations) {
    const before = output?.before
    if (before === undefined) continue
    const what = input.kind === 'read' ? 'a read' : input.value
    const origin = writes.get(before)
    if (origin === undefined) {
      violations.push(`${key}: ${what} saw '${before}', which nobody wrote`)
    } else if (origin.invokedAt > returnedAt) {
      violations.push(`${key}: ${what} saw '${before}' at ${returnedAt}, before it was written`)
    }
    const successor = successors.get(before)
    if (successor !== undefined && successor.returnedAt < invokedAt) {
      violations.push(
        `${key}: ${what} of ${invokedAt} saw '${before}', replaced by ${successor.value} at ` +
          `${successor.returnedAt}`,
      )
    }
  }
  return [...violations, ...brokenChains(key, writes, successors)]
}

/** Known links must not form a cycle or contradict real time. */
function brokenChains(
  key: string,
  writes: ReadonlyMap<string, WriteRecord>,
  successors: ReadonlyMap<string, WriteRecord>,
): string[] {
  const violations: string[] = []
  const visited = new Set<string>()
  for (const start of writes.keys()) {
    const own = new Set<string>()
    let latestInvoke = Number.NEGATIVE_INFINITY
    for (let value: string | undefined = start; value !== undefined && !visited.has(value);) {
      visited.add(value)
      own.add(value)
      const next: WriteRecord | undefined = successors.get(value)
      if (next === undefined) break
      if (own.has(next.value)) violations.push(`${key}: ${next.value} is its own predecessor`)
      latestInvoke = Math.max(latestInvoke, writes.get(value)?.invokedAt ?? latestInvoke)
      if (next.returnedAt < latestInvoke) {
        violations.push(`${key}: ${next.value} follows a write that began after its end`)
      }
      value = next.value
    }
  }
  return violations
}
