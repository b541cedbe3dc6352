import type { ErrorCode } from '../../base/errors.ts'
import type { Rollout } from '../../model/deploys/rollout.ts'
import type { App, Fn, Node, Trigger } from '../../model/objects.ts'

/** The result of a command: the resulting object, or a conflict. Its JSON is in the state hash. */
export type Outcome =
  | { readonly ok: true; readonly object: App | Fn | Trigger | Node | null }
  | { readonly ok: false; readonly code: ErrorCode }

/** A row that a command changed; `null` if it was deleted. Updates the in-memory views. */
export type Change =
  | { readonly kind: 'app'; readonly id: string; readonly row: App | null }
  | { readonly kind: 'fn'; readonly id: string; readonly row: Fn | null }
  | { readonly kind: 'trigger'; readonly id: string; readonly row: Trigger | null }
  | { readonly kind: 'node'; readonly id: number; readonly row: Node | null }
  /** `id` is that of the function. */
  | { readonly kind: 'rollout'; readonly id: string; readonly row: Rollout | null }
  /** `id` is the version to which the cluster has risen. */
  | { readonly kind: 'cluster-version'; readonly id: number; readonly row?: never }
  /** Any other row; `id` names its table, for `Store.onTable`. */
  | { readonly kind: 'table'; readonly id: string; readonly row?: never }

export interface Applied {
  readonly outcome: Outcome
  /** Every changed or deleted row, in order. Empty if nothing changed. */
  readonly changes: readonly Change[]
}
