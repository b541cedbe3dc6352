const unitsMs: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
}

/** `500ms`, `90s`, `1h30m`, `7d` or plain seconds, in whole milliseconds. */
export function parseDuration(value: unknown): number | undefined {
  if (typeof value !== 'string' && typeof value !== 'number') return undefined
  const text = /^[\d.]+$/.test(String(value)) ? `${value}s` : String(value)
  let totalMs = 0
  const rest = text.replace(/(\d{1,12}(?:\.\d{1,9})?)(ms|s|m|h|d)/gy, (_, count, unit) => {
    totalMs += Number(count) * (unitsMs[unit] ?? 0)
    return ''
  })
  return text !== '' && rest === '' ? Math.round(totalMs) : undefined
}
