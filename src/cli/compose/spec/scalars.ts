/** Compose's commands, durations and sizes. Pure. */
import type { Value } from './value.ts'

const escapes: Readonly<Record<string, string>> = { n: '\n', t: '\t' }

/** Splits a command given as a string into words. As in Compose, no shell interprets it. */
export function wordsOf(value: Value): string[] {
  if (typeof value.content !== 'string') return value.items().map(one => one.text())
  const line = value.content
  const token =
    /([ \t\r\n]+)|'([^']*)'|"((?:\\.|[^"\\])*)"|(\\.|`[^`]*`|\$\([^()]*\)|[^'"`\\;&|<>()])/sy
  const words: string[] = []
  let word: string | undefined
  for (let at = 0; at < line.length; at = token.lastIndex) {
    const [found, space, single, double, plain] = token.exec(line) ?? []
    if (found === undefined) {
      const fix = `to use a shell, write sh -c '…'`
      if (';&|<>'.includes(line.charAt(at)))
        value.warn(`ends at its first ;, &, |, < or >, as it does in Compose; ${fix}`)
      else value.refuse(`has an unclosed quote, or a parenthesis outside quotes; ${fix}`)
      // The number of a file descriptor belongs to its redirection.
      if (line[at] === '>' && /^\d/.test(word ?? '')) word = undefined
      break
    }
    if (space && word !== undefined) words.push(word)
    const text =
      single ?? (double ?? plain ?? '').replace(/\\(.)/gs, (_, one) => escapes[one] ?? one)
    word = space ? undefined : (word ?? '') + text
  }
  return word === undefined ? words : [...words, word]
}

const unitsS = { ns: 1e-9, us: 1e-6, µs: 1e-6, ms: 1e-3, s: 1, m: 60, h: 3600, d: 86_400 }

/** Rounds up. */
export function secondsOf(value: Value | undefined): number | undefined {
  if (value === undefined) return undefined
  let seconds = 0
  const rest = value.text().replace(/(\d+(?:\.\d*)?|\.\d+)([nuµm]?s|[mhd])/gy, (_, count, unit) => {
    seconds += Number(count) * unitsS[unit as keyof typeof unitsS]
    return ''
  })
  const isValid = rest === '' || value.text() === '0'
  return isValid ? Math.ceil(seconds) : value.refuse('must be a duration such as 30s or 1m30s')
}

/** Rounds up. Undefined also for 0 and -1, which stand for no limit. */
export function mebibytesOf(value: Value | undefined): number | undefined {
  if (value === undefined || ['', '-1'].includes(value.text())) return undefined
  const [, count, unit = 'b'] = /^(\d+(?:\.\d+)?) ?(?:([kmgt])i?)?b?$/i.exec(value.text()) ?? []
  if (count === undefined) return value.refuse('must be a size such as 512m or 2g')
  return Math.ceil(Number(count) * 1024 ** ('bkmgt'.indexOf(unit.toLowerCase()) - 2)) || undefined
}
