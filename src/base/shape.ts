/**
 * Checks of parsed JSON that carry their type, so that a message or a row is declared once.
 * Import the module as `is`: `is.object({ id: is.text })`.
 */
export type Check<T> = (value: unknown) => value is T

/** The type of the values that a check accepts. */
export type Infer<C> = C extends Check<infer T> ? T : never

export type Shape = Readonly<Record<string, Check<unknown>>>

/** The objects that fit a shape. A field whose check accepts `undefined` may be left out. */
export type Fields<S> = Flat<
  { readonly [K in keyof S as Exclude<K, OptionalKeys<S>>]: Infer<S[K]> } & {
    readonly [K in keyof S as Extract<K, OptionalKeys<S>>]?: Infer<S[K]>
  }
>

type OptionalKeys<S> = { [K in keyof S]: undefined extends Infer<S[K]> ? K : never }[keyof S]
type Flat<T> = { [K in keyof T]: T[K] }

export const unknown = (_value: unknown): _value is unknown => true
export const text = (value: unknown): value is string => typeof value === 'string'
export const boolean = (value: unknown): value is boolean => typeof value === 'boolean'
export const number = (value: unknown): value is number => typeof value === 'number'
export const integer = (value: unknown): value is number => Number.isSafeInteger(value)
export const count = where(integer, value => value >= 0)
export const positive = where(integer, value => value > 0)

export function where<T>(check: Check<T>, holds: (value: T) => boolean): Check<T> {
  return (value): value is T => check(value) && holds(value)
}

export function textUpTo(lengthMax: number): Check<string> {
  return where(text, value => value.length <= lengthMax)
}

export function literal<const T extends readonly unknown[]>(...allowed: T): Check<T[number]> {
  return (value): value is T[number] => allowed.includes(value)
}

export function union<C extends readonly Check<unknown>[]>(...checks: C): Check<Infer<C[number]>> {
  return (value): value is Infer<C[number]> => checks.some(check => check(value))
}

export function optional<T>(check: Check<T>): Check<T | undefined> {
  return (value): value is T | undefined => value === undefined || check(value)
}

export function nullable<T>(check: Check<T>): Check<T | null> {
  return (value): value is T | null => value === null || check(value)
}

export function array<T>(check: Check<T>): Check<readonly T[]> {
  return (value): value is T[] => Array.isArray(value) && value.every(check)
}

type Items<C> = { readonly [I in keyof C]: Infer<C[I]> }

export function tuple<C extends readonly Check<unknown>[]>(...checks: C): Check<Items<C>> {
  return (value): value is Items<C> =>
    Array.isArray(value) &&
    value.length === checks.length &&
    checks.every((check, index) => check(value[index]))
}

export function anyObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** For checking fields one by one. Anything but an object has none. */
export function fieldsOf(value: unknown): Readonly<Record<string, unknown>> {
  return anyObject(value) ? value : {}
}

export function record<T>(check: Check<T>): Check<Readonly<Record<string, T>>> {
  return (value): value is Record<string, T> =>
    anyObject(value) && Object.values(value).every(check)
}

/** Fields that the shape does not name pass, because a later fnd may have added them. */
export function object<S extends Shape>(shape: S): Check<Fields<S>> {
  const fields = Object.entries(shape)
  return (value): value is Fields<S> =>
    anyObject(value) &&
    fields.every(([key, check]) => check(Object.hasOwn(value, key) ? value[key] : undefined))
}

/** Like `object`, for a type that is declared elsewhere. Each of its fields needs a check. */
export function objectOf<T>(shape: { readonly [K in keyof T]-?: Check<T[K]> }): Check<T> {
  return object<Shape>(shape) as Check<T>
}

/** An object in which each field of the shape may be left out. */
export function partial<S extends Shape>(shape: S): Check<Partial<Fields<S>>> {
  const fields = Object.entries(shape).map(([key, check]) => [key, optional(check)])
  return objectOf(Object.fromEntries(fields))
}
