/** Decides which functions need an operator. Pure. */
import type { WireRankedFn } from '../../wire/history.ts'

const errorShareMin = 0.01
const behindMsMin = 10_000

/** The server calls a function failing for any error. One in a thousand calls is no alarm. */
export function problemOf(fn: WireRankedFn): string | undefined {
  if (fn.problem !== 'failing') return fn.problem ?? undefined
  if (fn.queue_failures > 0 || fn.errors >= fn.calls * errorShareMin) return 'failing'
  return fn.queue_oldest_ms >= behindMsMin ? 'behind' : undefined
}
