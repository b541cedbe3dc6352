/** Durations as Go prints them (`1m2.5s`, `340µs`), for `Xxx-Fxlb-Wait` and IronFunctions' log. */

/** Always in milliseconds: Go parses that at any size, and `µ` does not belong in a header. */
export function goDuration(ms: number): string {
  return `${Number(Math.max(0, ms).toFixed(3))}ms`
}

const unitsMs: Readonly<Record<string, number>> = {
  h: 3_600_000,
  m: 60_000,
  s: 1000,
  ms: 1,
  ns: 1e-6,
}

/** Returns milliseconds; 0 if the text is not a duration. */
export function parseGoDuration(text: string): number {
  let ms = 0
  for (const [, count, unit = ''] of text.matchAll(/(\d{1,12}(?:\.\d+)?)(h|[mnuµ]?s|Âµs|m)/g)) {
    ms += Number(count) * (unitsMs[unit] ?? 0.001)
  }
  return ms
}
