/** Classifies the outcomes of calls during faults into expected and unexpected failures. */
import type { Beginning } from './book.ts'
import type { Call, Traffic } from './traffic.ts'

/** From the moment that a node is killed, paused or cut off, until it can serve again. */
export interface Loss {
  readonly address: string
  readonly fromMs: number
  readonly toMs: number
}

export interface Verdict {
  readonly calls: number
  /** Calls by what became of them. */
  readonly causes: ReadonlyMap<string, number>
  /** Causes that break the promise, with a line for a few calls of each. */
  readonly faults: ReadonlyMap<string, readonly string[]>
  /** Answered calls that waited for an instance to start. */
  readonly coldStarts: number
  /** The longest that the program that sends them stood still. */
  readonly latenessMs: number
}

type Beginnings = ReadonlyMap<string, readonly Beginning[]>

const examplesMax = 3
/** Beyond this the machine is measured, not fnd. */
const latenessMsMax = 250

/**
 * `noticeMs`: for so long after the loss of a node others may still give it calls that are lost
 * with it. These began nowhere, but nobody can know that.
 */
export function judge(
  { calls, latenessMs }: Pick<Traffic, 'calls' | 'latenessMs'>,
  beginnings: Beginnings,
  losses: readonly Loss[],
  noticeMs: number,
): Verdict {
  const causes = new Map<string, number>()
  const faults = new Map<string, string[]>()
  let coldStarts = 0
  for (const call of calls) {
    const began = beginnings.get(call.id) ?? []
    const { cause, isFault } = causeOf(call, began, losses, noticeMs)
    causes.set(cause, (causes.get(cause) ?? 0) + 1)
    if (call.outcome === 'answered' && call.startMs > 0) coldStarts += 1
    if (!isFault) continue
    const examples = faults.get(cause) ?? []
    if (examples.length < examplesMax) examples.push(told(call, began))
    faults.set(cause, examples)
  }
  return { calls: calls.length, causes, faults, coldStarts, latenessMs }
}

interface Cause {
  readonly cause: string
  readonly isFault: boolean
}

function causeOf(
  call: Call,
  beginnings: readonly Beginning[],
  losses: readonly Loss[],
  noticeMs: number,
): Cause {
  const { outcome, address } = call
  if (beginnings.length > 1) return { cause: 'began twice', isFault: true }
  const met = losses.filter(({ fromMs, toMs }) => call.sentMs <= toMs && call.endedMs >= fromMs)
  const isAnswered = outcome === 'answered'
  if (met.some(loss => loss.address === address)) {
    const end = isAnswered ? 'answered' : 'not answered'
    return { cause: `came to the lost node itself: ${end}`, isFault: false }
  }
  if (isAnswered) {
    if (beginnings.length === 0) return { cause: 'answered, but began nowhere', isFault: true }
    return { cause: 'answered', isFault: false }
  }
  if (outcome === 'hangs') return { cause: 'hangs beyond its deadline', isFault: true }
  if (met.some(loss => loss.address === beginnings[0]?.address)) {
    return { cause: `had begun on the lost node: ${outcome}`, isFault: false }
  }
  if (beginnings.length === 0 && met.some(({ fromMs }) => call.sentMs <= fromMs + noticeMs)) {
    return { cause: `on its way as a node was lost: ${outcome}`, isFault: false }
  }
  const where = beginnings.length === 0 ? 'before it began' : 'on a node that was well'
  return { cause: `failed ${where}: ${outcome}`, isFault: true }
}

function told(call: Call, beginnings: readonly Beginning[]): string {
  const { id, fn, address, outcome, sentMs, endedMs } = call
  const after = (atMs: number): string => `after ${Math.round(atMs - sentMs)} ms`
  const began = beginnings.map(one => `, began on ${one.address} ${after(one.atMs)}`).join('')
  return `${id} of ${fn} through ${address}${began}, ${outcome} ${after(endedMs)}`
}

/** All of them as one. */
export function sumOf(verdicts: readonly Verdict[]): Verdict {
  const causes = new Map<string, number>()
  const faults = new Map<string, readonly string[]>()
  for (const verdict of verdicts) {
    for (const [cause, count] of verdict.causes) causes.set(cause, (causes.get(cause) ?? 0) + count)
    for (const [cause, lines] of verdict.faults) {
      faults.set(cause, [...(faults.get(cause) ?? []), ...lines].slice(0, examplesMax))
    }
  }
  const sum = (pick: (verdict: Verdict) => number) =>
    verdicts.reduce((total, verdict) => total + pick(verdict), 0)
  return {
    causes,
    faults,
    calls: sum(one => one.calls),
    coldStarts: sum(one => one.coldStarts),
    latenessMs: Math.max(0, ...verdicts.map(one => one.latenessMs)),
  }
}

/** A table of causes, those that break the promise marked, and examples of these. */
export function describe({ calls, causes, faults, coldStarts, latenessMs }: Verdict): string {
  const rows = [...causes].sort(([, a], [, b]) => b - a)
  const lines = rows.map(
    ([cause, count]) => `${String(count).padStart(8)}  ${cause}${faults.has(cause) ? '  ✗' : ''}`,
  )
  const examples = [...faults].flatMap(([cause, some]) => some.map(line => `  ${cause}: ${line}`))
  const head = `${calls} calls, of which ${coldStarts} waited for a cold start`
  const stood = `  the machine is overloaded: the caller stood still for ${Math.round(latenessMs)} ms`
  const notes = latenessMs > latenessMsMax ? [stood] : []
  return [head, ...lines, ...examples, ...notes].join('\n')
}
