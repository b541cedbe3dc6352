/** Classifies the outcomes of calls during faults into expected and unexpected failures. */
import type { CallStart } from './recorder.ts'
import type { Call, Traffic } from './traffic.ts'

/** The period from when a node is killed, paused or partitioned until it can serve again. */
export interface Loss {
  readonly address: string
  readonly fromMs: number
  readonly toMs: number
}

export interface Verdict {
  readonly calls: number
  /** Call counts by outcome. */
  readonly causes: ReadonlyMap<string, number>
  /** Causes that violate the guarantees, each with a few example calls. */
  readonly violations: ReadonlyMap<string, readonly string[]>
  /** Successful calls that waited for an instance to start. */
  readonly coldStarts: number
  /** The longest stall of the process that sends the calls. */
  readonly latenessMs: number
}

type StartsByCall = ReadonlyMap<string, readonly CallStart[]>

const examplesMax = 3
/** Above this, the results measure the machine rather than fnd. */
const latenessMsMax = 250

/**
 * For `noticeMs` after the loss of a node, other nodes may still forward calls to it, and those
 * calls are lost. They started nowhere, but no node can know that.
 */
export function judge(
  { calls, latenessMs }: Pick<Traffic, 'calls' | 'latenessMs'>,
  starts: StartsByCall,
  losses: readonly Loss[],
  noticeMs: number,
): Verdict {
  const causes = new Map<string, number>()
  const violations = new Map<string, string[]>()
  let coldStarts = 0
  for (const call of calls) {
    const callStarts = starts.get(call.id) ?? []
    const { cause, isViolation } = causeOf(call, callStarts, losses, noticeMs)
    causes.set(cause, (causes.get(cause) ?? 0) + 1)
    if (call.outcome === 'answered' && call.startMs > 0) coldStarts += 1
    if (!isViolation) continue
    const examples = violations.get(cause) ?? []
    if (examples.length < examplesMax) examples.push(describeCall(call, callStarts))
    violations.set(cause, examples)
  }
  return { calls: calls.length, causes, violations, coldStarts, latenessMs }
}

interface Cause {
  readonly cause: string
  readonly isViolation: boolean
}

function causeOf(
  call: Call,
  starts: readonly CallStart[],
  losses: readonly Loss[],
  noticeMs: number,
): Cause {
  const { outcome, address } = call
  if (starts.length > 1) return { cause: 'began twice', isViolation: true }
  const overlapping = losses.filter(
    ({ fromMs, toMs }) => call.sentMs <= toMs && call.endedMs >= fromMs,
  )
  const isAnswered = outcome === 'answered'
  if (overlapping.some(loss => loss.address === address)) {
    const end = isAnswered ? 'answered' : 'not answered'
    return { cause: `came to the lost node itself: ${end}`, isViolation: false }
  }
  if (isAnswered) {
    if (starts.length === 0) return { cause: 'answered, but began nowhere', isViolation: true }
    return { cause: 'answered', isViolation: false }
  }
  if (outcome === 'hangs') return { cause: 'hangs beyond its deadline', isViolation: true }
  if (overlapping.some(loss => loss.address === starts[0]?.address)) {
    return { cause: `had begun on the lost node: ${outcome}`, isViolation: false }
  }
  if (starts.length === 0 && overlapping.some(({ fromMs }) => call.sentMs <= fromMs + noticeMs)) {
    return { cause: `on its way as a node was lost: ${outcome}`, isViolation: false }
  }
  const where = starts.length === 0 ? 'before it began' : 'on a node that was well'
  return { cause: `failed ${where}: ${outcome}`, isViolation: true }
}

function describeCall(call: Call, starts: readonly CallStart[]): string {
  const { id, fn, address, outcome, sentMs, endedMs } = call
  const after = (atMs: number): string => `after ${Math.round(atMs - sentMs)} ms`
  const callStarts = starts.map(one => `, started on ${one.address} ${after(one.atMs)}`).join('')
  return `${id} of ${fn} through ${address}${callStarts}, ${outcome} ${after(endedMs)}`
}

/** Merges several verdicts into one. */
export function sumOf(verdicts: readonly Verdict[]): Verdict {
  const causes = new Map<string, number>()
  const violations = new Map<string, readonly string[]>()
  for (const verdict of verdicts) {
    for (const [cause, count] of verdict.causes) causes.set(cause, (causes.get(cause) ?? 0) + count)
    for (const [cause, lines] of verdict.violations) {
      violations.set(cause, [...(violations.get(cause) ?? []), ...lines].slice(0, examplesMax))
    }
  }
  const sum = (pick: (verdict: Verdict) => number) =>
    verdicts.reduce((total, verdict) => total + pick(verdict), 0)
  return {
    causes,
    violations,
    calls: sum(one => one.calls),
    coldStarts: sum(one => one.coldStarts),
    latenessMs: Math.max(0, ...verdicts.map(one => one.latenessMs)),
  }
}

/** Formats a table of causes, with violations marked and followed by examples. */
export function describe({ calls, causes, violations, coldStarts, latenessMs }: Verdict): string {
  const rows = [...causes].sort(([, a], [, b]) => b - a)
  const lines = rows.map(
    ([cause, count]) =>
      `${String(count).padStart(8)}  ${cause}${violations.has(cause) ? '  ✗' : ''}`,
  )
  const examples = [...violations].flatMap(([cause, some]) =>
    some.map(line => `  ${cause}: ${line}`),
  )
  const head = `${calls} calls, of which ${coldStarts} waited for a cold start`
  const stallNote = `  the machine is overloaded: the caller stalled for ${Math.round(latenessMs)} ms`
  const notes = latenessMs > latenessMsMax ? [stallNote] : []
  return [head, ...lines, ...examples, ...notes].join('\n')
}
