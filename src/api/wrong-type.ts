/** The error for a body that is JSON, but does not fit its schema. */
import { FndError } from '../base/errors.ts'

interface Violation {
  /** A JSON pointer. */
  readonly path: string
  readonly value: unknown
  readonly schema: Readonly<Record<string, unknown>>
}

const typeNames: Readonly<Record<string, string>> = {
  string: 'a string',
  number: 'a number',
  integer: 'a whole number',
  boolean: 'true or false',
  array: 'a list',
  object: 'an object',
}

function ruleOf({ value, schema: { type, multipleOf, minimum, maximum } }: Violation): string {
  if (value === undefined) return 'is required'
  const name = typeNames[multipleOf === 1 ? 'integer' : String(type)]
  const hasType = type === (Array.isArray(value) ? 'array' : typeof value)
  if (name === undefined || (hasType && type !== 'number')) return 'is not valid'
  const from = minimum === undefined ? '' : ` from ${minimum}`
  return `must be ${name}${from}${maximum === undefined ? '' : ` up to ${maximum}`}`
}

/** Starts with Fn's message, and adds the field. */
export function wrongTypeError(violation: Violation, cause?: unknown): FndError {
  const names = violation.path.split('/').slice(1)
  const [field] = names
  if (field === undefined) return new FndError('invalid-json', { cause })
  const path = names.join('.').replaceAll('~1', '/').replaceAll('~0', '~').slice(0, 200)
  return new FndError('invalid-json', { field, detail: `${path} ${ruleOf(violation)}`, cause })
}

export function wrongTimeError(field: string): FndError {
  return new FndError('invalid-json', { field, detail: `${field} must be a time in RFC 3339` })
}
