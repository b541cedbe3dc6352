/** Computes the API v2 update that makes an object in fnd equal to its source. Pure. */

import { isDeepStrictEqual } from 'node:util'
import * as is from '../../../base/shape.ts'

type Fields = Readonly<Record<string, unknown>>

export interface Difference {
  readonly patch: Fields
  /** Only the names of the fields, because values may be secret. */
  readonly changed: readonly string[]
  /** Config that only fnd has. */
  readonly extra: readonly string[]
}

/** The annotations that hold a server's own addresses. */
const derived = /^fnproject\.io\/.*Endpoint$/

/** An annotation that is `''` in `wanted` is removed; any other that only fnd has is kept. */
export function differenceOf(wanted: object, present: object): Difference {
  const { config, annotations, ...plain } = is.fieldsOf(wanted)
  const old = is.fieldsOf(present)
  const fields = differing(plain, old, '')
  const variables = differing(config, old.config, undefined)
  const notes = differing(annotations, old.annotations, '').filter(([key]) => !derived.test(key))
  return {
    patch: {
      ...Object.fromEntries(fields),
      config: Object.fromEntries(variables),
      empty_config: variables.filter(([, value]) => value === '').map(([key]) => key),
      annotations: Object.fromEntries(notes),
    },
    changed: [
      ...[...fields, ...notes].map(([key]) => key),
      ...variables.map(([key]) => `config ${key}`),
    ],
    extra: Object.keys(is.fieldsOf(old.config)).filter(
      key => !Object.hasOwn(is.fieldsOf(config), key),
    ),
  }
}

function differing(wanted: unknown, present: unknown, absent: unknown) {
  const old = is.fieldsOf(present)
  return Object.entries(is.fieldsOf(wanted)).filter(
    ([key, value]) => value !== undefined && !isDeepStrictEqual(value, old[key] ?? absent),
  )
}
