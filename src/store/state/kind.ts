/**
 * A kind of row: its table, the commands that change it, and its queries. Each kind is one file in
 * `kinds/`, listed in `kinds.ts`.
 */
import type { ErrorCode } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import type { Applied, Change } from './applied.ts'
import type { DamagePolicy } from './damage-policy.ts'
import type { Rows, Tx } from './rows.ts'

export interface Kind {
  /**
   * `CREATE … IF NOT EXISTS` statements, run whenever a database is opened. Rows that belong to an
   * app or a function refer to it with `ON DELETE CASCADE`.
   */
  readonly tables: string
  /** By table. Declare it as `DamagePolicies<typeof tables>`. */
  readonly damage: Readonly<Record<string, DamagePolicy>>
  readonly rules: Readonly<Record<string, Rule<never>>>
  /** The queries become methods of `State`. */
  readonly queries: (rows: Rows) => object
}

export interface Rule<C> {
  /** The cluster version from which the command may be proposed. */
  readonly since: number
  /** Checked before a forwarded command is appended; if `apply` throws, it is rejected. */
  readonly accepts: (command: unknown) => boolean
  /**
   * Deterministic: no clock, no randomness, no unordered SELECT. Finds every conflict before its
   * first write. The outcome's JSON goes into the state hash, field order included.
   */
  readonly apply: (tx: Tx, command: C) => Applied
}

/** The shape has the command's fields, apart from `type`. */
export function rule<S extends is.Shape>(
  since: number,
  shape: S,
  apply: (tx: Tx, command: NoInfer<is.Fields<S>>) => Applied,
): Rule<is.Fields<S>> {
  return { since, accepts: is.object(shape), apply }
}

/** The commands of a table of rules, whose keys are their types. */
export type CommandOf<Rules> = Rules extends unknown
  ? {
      [T in keyof Rules]: Rules[T] extends Rule<infer C> ? { readonly type: T } & C : never
    }[keyof Rules]
  : never

export function done(changes: readonly Change[] = []): Applied {
  return { outcome: { ok: true, object: null }, changes }
}

export function conflict(code: ErrorCode): Applied {
  return { outcome: { ok: false, code }, changes: [] }
}
