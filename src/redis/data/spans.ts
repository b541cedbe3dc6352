/** Ranges of positions, and sorted lists of ranges that do not touch each other. */
import type { Bytes } from '../../store/redis/codec.ts'
import { Reader, sized } from './encoding.ts'

/** A range of positions, `start <= position < end`. */
export interface Span {
  readonly start: Bytes
  readonly end: Bytes
}

export const noSpans: readonly Span[] = []

export function covers(spans: readonly Span[], position: Bytes): boolean {
  for (const { start, end } of spans) if (start <= position && position < end) return true
  return false
}

export function addSpan(spans: readonly Span[], added: Span): Span[] {
  let { start, end } = added
  for (const span of spans) {
    if (span.start < start && start <= span.end) start = span.start
    if (span.start <= end && end < span.end) end = span.end
  }
  const before = spans.filter(span => span.end < start)
  return [...before, { start, end }, ...spans.filter(span => span.start > end)]
}

export function subtractSpan(spans: readonly Span[], removed: Span): Span[] {
  return spans.flatMap(span => splitSpan(span, [removed]).filter(part => !part.isCovered))
}

interface Part extends Span {
  readonly isCovered: boolean
}

/** Cuts `whole` at the bounds of `spans`. No part is empty. */
export function splitSpan(whole: Span, spans: readonly Span[]): Part[] {
  const parts: Part[] = []
  let { start } = whole
  const cutAt = (bound: Bytes, isCovered: boolean): void => {
    const end = bound < whole.end ? bound : whole.end
    if (start >= end) return
    parts.push({ start, end, isCovered })
    start = end
  }
  for (const span of spans) {
    cutAt(span.start, false)
    cutAt(span.end, true)
  }
  cutAt(whole.end, false)
  return parts
}

export function encodeSpans(spans: readonly Span[]): Bytes {
  return spans.map(({ start, end }) => sized(start) + sized(end)).join('')
}

export function decodeSpans(bytes: Bytes): Span[] {
  const spans: Span[] = []
  for (const reader = new Reader(bytes); !reader.isDone;) {
    spans.push({ start: reader.sized(), end: reader.sized() })
  }
  return spans
}
