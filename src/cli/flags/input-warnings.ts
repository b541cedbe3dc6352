/** Finds input that is valid, but is likely a mistake. Pure. */
import { annotationOf, protectionAskedBy } from '../../model/settings/protective.ts'

type Values = Readonly<Record<string, unknown>>

/** The keys to which `winner` gives another value. */
export function overriddenKeys(loser: Values, winner: Values): string[] {
  return Object.keys(loser).filter(
    key => Object.hasOwn(winner, key) && JSON.stringify(winner[key]) !== JSON.stringify(loser[key]),
  )
}

/**
 * Annotations and variables have names of the user's choice, so one that looks like a protective
 * setting cannot be refused. Most such names are plausible for a variable.
 */
export function unprotectedWarnings(annotations: Values = {}, config: Values = {}): string[] {
  const suspects = [
    ...Object.entries(annotations)
      .filter(([key]) => !key.startsWith('fnd.io/'))
      .map(([key, value]) => ({ kind: 'annotation', key, value })),
    ...Object.entries(config)
      .filter(([key]) => key === 'private' || key.startsWith('fnd.io/'))
      .map(([key, value]) => ({ kind: 'variable', key, value })),
  ]
  return suspects.flatMap(({ kind, key, value }) => {
    const name = protectionAskedBy(key, String(value ?? ''))
    if (name === undefined || name === 'exclude') return []
    return name === 'private'
      ? `the ${kind} ${key} does not make a function private; use --private, or the field private`
      : `the ${kind} ${key} protects nothing; set the annotation ${annotationOf(name)}`
  })
}

export function spacedNameWarnings(names: readonly string[]): string[] {
  return names
    .filter(name => /\s/.test(name))
    .map(name => `warning: the name ${JSON.stringify(name)} includes a space; write KEY=VALUE`)
}

/** `name` was derived from `source`, the name of a file or directory. */
export function lostLetterWarnings(source: string, name: string, fix: string): string[] {
  if (!/\P{ASCII}/u.test(source)) return []
  return [`warning: ${source} gets the name ${name}, because only ASCII is kept; ${fix}`]
}

const queueHeader = /^(?:fnd-(?:delay|not-before|key|callback)|idempotency-key)$/

/** For the headers of a call by id. */
export function queueHeaderWarnings(headers: Headers): string[] {
  const type = headers.get('fn-invoke-type')?.toLowerCase() ?? 'sync'
  if (type === 'detached') return []
  const causes = [...headers.keys()]
    .filter(name => queueHeader.test(name))
    .map(name => `fnd acts on the header ${name} only in a queued call`)
  if (type !== 'sync') causes.push('Fn-Invoke-Type queues a call only with the value detached')
  return causes.map(cause => `warning: ${cause}; this call runs at once; add --async to queue it`)
}
