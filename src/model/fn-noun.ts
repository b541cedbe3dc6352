/**
 * What messages call the object that the API calls a function. Where the kind is unknown or mixed,
 * a message gives only the name, or says "service or function".
 */

export interface FnKind {
  readonly isService?: boolean | undefined
  readonly isStatic?: boolean | undefined
}

export function nounOf(kind: FnKind | undefined): string {
  if (kind === undefined) return 'service or function'
  if (kind.isStatic) return 'site'
  return kind.isService ? 'service' : 'function'
}

/** Counts objects whose kinds are unknown. `numberText` may group the digits. */
export function countOfFns(count: number, numberText = String(count)): string {
  return `${numberText} ${count === 1 ? 'service or function' : 'services and functions'}`
}
