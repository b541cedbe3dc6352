/** Recognises the line of stderr in which a runtime or a framework names an exception. Pure. */
import { exceptionLine } from '../../base/exception-line.ts'

export interface Recognized {
  readonly text: string
  /** `fatal` ends all calls of the instance. So does `exit`, which says only how it ended. */
  readonly kind: 'thrown' | 'fatal' | 'exit'
}

const patterns: readonly (readonly [RegExp, Recognized['kind']])[] = [
  [/^fnd: (the instance ended: .+)/, 'exit'],
  [/^Uncaught exception: (.+)/, 'fatal'],
  [/^(?:Error in function|Unhandled rejection): (.+)/, 'thrown'],
  // JavaScript, Python and Java. Koa indents the line, and Next.js puts a mark before it.
  [
    /^(?: {2}| ?⨯ |Exception in thread ".*?" )?([\w.$]*(?:Error|Exception)(?: \[\w+\])?: .+)/,
    'thrown',
  ],
  // Bun, Go, PHP and Ruby.
  [/^((?:error|panic): .+)/, 'thrown'],
  [/\bhttp: panic serving \S+ (.+)/, 'thrown'],
  [/\bFatal error: +Uncaught (.+)/, 'thrown'],
  [/^\S+:\d+:in \S.*?': (.+ \([A-Z][\w:]*\))$/, 'thrown'],
]

export function recognize(line: string): Recognized | undefined {
  for (const [pattern, kind] of patterns) {
    const found = pattern.exec(line)?.[1]
    const text = found && exceptionLine(found)
    if (text) return { text, kind }
  }
  return undefined
}

/** The detail of a failed start is its status, a colon, and the last of its output. */
export function causeOfFailedStart(detail: string): string | undefined {
  const lines = detail.replace(': ', '\n').split('\n')
  return lines.map(recognize).findLast(Boolean)?.text ?? exceptionLine(detail)
}

/** Python names an exception of any class in the first line after this one that is not indented. */
export function beginsTraceback(line: string): boolean {
  return line === 'Traceback (most recent call last):'
}
