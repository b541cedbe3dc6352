/** The errors with which a project is refused. */

import { FndError } from '../../base/errors.ts'
import type { ProjectInput } from '../../wire/deploys.ts'

export function checkUniqueNames(items: readonly { readonly name: string }[], field: string): void {
  const seen = new Set<string>()
  for (const { name } of items) {
    if (seen.has(name)) throw invalid(field, `two ${field} are named ${name}`)
    seen.add(name)
  }
}

export function invalid(field: string, message: string): FndError {
  return new FndError('invalid-field', { field, message })
}

/** Names the function in the error. The message of a single deploy needs no name. */
export function blameFn({ is_single }: ProjectInput, name: string, error: unknown): unknown {
  if (!(error instanceof FndError)) return error
  const { code, field = is_single ? undefined : 'functions', failure, retryAfterS } = error
  const fn = name.slice(0, 255)
  const message = is_single ? error.message : `${fn}: ${error.message}`
  return new FndError(code, { field, fn, message, failure, ...(retryAfterS && { retryAfterS }) })
}
