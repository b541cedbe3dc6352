import type { Bytes } from '../store/redis/codec.ts'

/** Matches one byte at `at` of the pattern. Returns where the pattern goes on, or -1. */
function matchByte(pattern: Bytes, at: number, byte: string): number {
  const first = pattern[at]
  if (first === '?') return at + 1
  if (first === '\\' && at + 1 < pattern.length) return pattern[at + 1] === byte ? at + 2 : -1
  if (first !== '[') return first === byte ? at + 1 : -1
  const isNegated = pattern[at + 1] === '^'
  let isFound = false
  let next = at + (isNegated ? 2 : 1)
  for (; next < pattern.length && pattern[next] !== ']'; next++) {
    const from = pattern.charAt(next)
    if (from === '\\' && next + 1 < pattern.length) {
      if (pattern[++next] === byte) isFound = true
    } else if (pattern[next + 1] === '-' && next + 2 < pattern.length) {
      next += 2
      const to = pattern.charAt(next)
      if ((from <= byte && byte <= to) || (to <= byte && byte <= from)) isFound = true
    } else if (from === byte) isFound = true
  }
  return isFound === isNegated ? -1 : Math.min(next + 1, pattern.length)
}

/**
 * Redis's patterns: `*`, `?`, `[a-c]`, `[^a]` and `\`. The work is at most the product of the two
 * lengths. `onRetry` is told the most that each new attempt after a `*` can cost.
 */
export function matchesGlob(
  pattern: Bytes,
  text: Bytes,
  onRetry?: (cost: number) => void,
): boolean {
  let at = 0
  let position = 0
  let afterStar = -1
  let starEnd = 0
  while (position < text.length) {
    if (pattern[at] === '*') {
      afterStar = ++at
      starEnd = position
      if (at === pattern.length) return true
      continue
    }
    at = matchByte(pattern, at, text.charAt(position++))
    if (at >= 0) continue
    if (afterStar < 0) return false
    onRetry?.(pattern.length - afterStar)
    at = afterStar
    position = ++starEnd
  }
  while (pattern[at] === '*') at++
  return at === pattern.length
}
