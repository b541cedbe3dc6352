/** Merges a stage over the fields that it inherits. */
import { isExactNumber } from '../../base/parse/json-text.ts'

/** Stands for `null` in a stage, in place of a value of any type, until `settle` drops it. */
export class Removal {
  /** What is left, for a field whose absence would bring a default. */
  readonly rest: object | undefined
  /** Reports that there was nothing to remove. */
  readonly warn: () => void
  hasEffect = false

  constructor(rest: object | undefined, warn: () => void) {
    this.rest = rest
    this.warn = warn
  }
}

/** Maps are merged key by key; anything else is replaced. Removals stay, for the layer below. */
export function overlay<T>(base: T, over: unknown): T {
  if (over instanceof Removal && base !== undefined) over.hasEffect = true
  if (!isMap(base) || !isMap(over)) return (over === undefined ? base : over) as T
  const merged = Object.keys(over).map(key => [key, overlay(base[key], over[key])])
  return { ...base, ...Object.fromEntries(merged) }
}

/** Drops what is removed. A removal that had no effect gets a warning. */
export function settle<T>(value: T): T {
  if (value instanceof Removal) {
    if (!value.hasEffect && value.rest === undefined) value.warn()
    return value.rest as T
  }
  if (!isMap(value)) return value
  const settled = Object.entries(value).map(([key, one]) => [key, settle(one)])
  return Object.fromEntries(settled.filter(([, one]) => one !== undefined))
}

function isMap(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false
  return !Array.isArray(value) && !isExactNumber(value) && !(value instanceof Removal)
}
