/** What a part of a node reports about its health. */
import type { WarningCode } from './warning-table.ts'

/** A problem that an operator should investigate. */
export interface Warning {
  readonly code: WarningCode
  /** The affected object, such as `shop/web`, where several warnings can have the same code. */
  readonly subject?: string
  readonly message: string
  /** The suggested remedy. */
  readonly hint: string
  /** The affected nodes; absent if the problem concerns the whole cluster. */
  readonly nodes?: readonly number[]
  /**
   * The problem is expected for now, so it changes neither the health nor the exit code of `fnd
   * status`.
   */
  readonly expected?: true
}

/** One condition for readiness. */
export interface ReadyCheck {
  readonly name: string
  readonly ok: boolean
  /** Why the check fails, worded for the operator. */
  readonly reason?: string
  /** The value of `Retry-After`. */
  readonly retryAfterS?: number
}
