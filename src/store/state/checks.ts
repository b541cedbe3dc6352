/** Checks of JSON values, from which the shapes of commands are built. */
export type Check = (value: unknown) => boolean
export type Shape = Readonly<Record<string, Check>>

export const text: Check = value => typeof value === 'string'
export const count: Check = value => Number.isSafeInteger(value) && (value as number) >= 0
export const positive: Check = value => count(value) && (value as number) > 0
export const texts: Check = value => isObject(value) && Object.values(value).every(text)

export function oneOf(...allowed: readonly unknown[]): Check {
  return value => allowed.includes(value)
}

export function optional(check: Check): Check {
  return value => value === undefined || check(value)
}

export function list(check: Check): Check {
  return value => Array.isArray(value) && value.every(check)
}

export function object(shape: Shape): Check {
  return value => isObject(value) && fits(value, shape)
}

/** An object in which each field of the shape may be left out. */
export function partial(shape: Shape): Check {
  return object(
    Object.fromEntries(Object.entries(shape).map(([key, check]) => [key, optional(check)])),
  )
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

export function fits(value: Readonly<Record<string, unknown>>, shape: Shape): boolean {
  return Object.entries(shape).every(([key, check]) =>
    check(Object.hasOwn(value, key) ? value[key] : undefined),
  )
}
