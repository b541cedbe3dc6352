/** Numbers, times and bodies as text. Pure. */
import { countOf } from '../../base/format.ts'
import { countOfFns } from '../../model/fn-noun.ts'

export const none = '–'

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 })
const short = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 })
const digits = (value: number) => String(Number(value.toPrecision(value < 100 ? 2 : 3)))

export const count = (value: number): string => whole.format(value)
export const compact = (value: number): string => short.format(value)

export function countedFns(value: number): string {
  return countOfFns(value, count(value))
}

export function counted(value: number, word: string): string {
  return countOf(value, word, count(value))
}

/** Never rounds a share to none or to all. */
export function percent(part: number, all: number): string {
  const share = all === 0 ? 0 : (100 * part) / all
  if (share > 0 && share < 0.1) return '<0.1%'
  return `${share > 99 && share < 100 ? 99 : digits(share)}%`
}

export function duration(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return none
  if (ms < 999.5) return `${digits(ms)} ms`
  if (ms < 59_500) return `${digits(ms / 1000)} s`
  return span(Math.max(ms, 60_000))
}

function span(ms: number): string {
  const seconds = Math.floor(ms / 1000)
  if (seconds < 60) return `${seconds} s`
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`
  if (seconds < 2 * 86_400) return `${Math.floor(seconds / 3600)} h`
  return `${Math.round(seconds / 86_400)} days`
}

export function relative(time: string, nowMs: number): string {
  const agoMs = nowMs - Date.parse(time)
  if (Math.abs(agoMs) < 5000) return 'just now'
  return agoMs > 0 ? `${span(agoMs)} ago` : `in ${spanAhead(-agoMs)}`
}

/** Whole hours would make a wait of 119 minutes look like one of 60. */
function spanAhead(ms: number): string {
  const minutes = Math.round(ms / 60_000)
  if (minutes < 1 || minutes >= 48 * 60) return span(ms)
  const rest = minutes > 60 && minutes % 60 > 0 ? ` ${minutes % 60} min` : ''
  return span(minutes * 60_000) + rest
}

export function bytes(value: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, value)) / 10))
  return `${digits(value / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`
}

/** `2027-01-31 07:00:00.000`, in the browser's zone. */
export function localTime(time: string | number): string {
  const date = new Date(time)
  const shifted = new Date(date.getTime() - date.getTimezoneOffset() * 60_000)
  return shifted.toISOString().slice(0, 23).replace('T', ' ')
}

/** Marks a text that it cuts. */
export function shortened(text: string, lengthMax: number): string {
  if (text.length <= lengthMax) return text
  return `${text.slice(0, lengthMax).toWellFormed()}… (${counted(text.length, 'character')} in all)`
}

export function capitalised(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}

/** Capitalises a message of the server, unless it begins with a name, as in `web (node 2)`. */
export function sentence(text: string): string {
  return /^(?!fnd )[a-z]+ (?!\()/.test(text) ? capitalised(text) : text
}

/** A line that the command line would print, without its label. */
export function noticeText(line: string): string {
  return sentence(line.replace(/^(note|warning): /, ''))
}

/** `Jan 31, 07:00`, in the given zone or the browser's. It names any year but that of `nowMs`. */
export function shortTime(time: string | number, timeZone?: string, nowMs?: number): string {
  const yearOf = (at: string | number) =>
    new Date(at).toLocaleString('en', { year: 'numeric', timeZone })
  const year = yearOf(time) === yearOf(nowMs ?? time) ? undefined : 'numeric'
  const parts = {
    year,
    month: 'short',
    day: 'numeric',
    hour: '2-digit',
    minute: '2-digit',
  } as const
  return new Date(time).toLocaleString('en', { ...parts, hourCycle: 'h23', timeZone })
}

/** Undefined for an address that a link must not have, such as `javascript:`. */
export function webUrl(text: string): string | undefined {
  return /^https?:\/\//i.test(text) ? URL.parse(text)?.href : undefined
}

/** Whether `text` fails to be the JSON that its content type promises. */
export function isBrokenJson(contentType: string | null, text: string): boolean {
  if (!/^application\/([^;]+\+)?json\s*(;|$)/i.test(contentType ?? '')) return false
  try {
    JSON.parse(text)
    return false
  } catch {
    return true
  }
}

const depthMax = 32

/** Indents JSON by its tokens, since parsing would round long numbers. Other text is unchanged. */
export function indentJson(text: string): string {
  try {
    if (typeof JSON.parse(text) !== 'object') return text
  } catch {
    return text
  }
  let depth = 0
  const line = () => `\n${'  '.repeat(Math.min(depth, depthMax))}`
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[{[]\s*[}\]]|[{}[\],:]|\s+/g, token => {
    if (token === '{' || token === '[') depth += 1
    if (token === '}' || token === ']') depth -= 1
    if (token === '{' || token === '[' || token === ',') return token + line()
    if (token === '}' || token === ']') return line() + token
    return token === ':' ? ': ' : token.trim()
  })
}
