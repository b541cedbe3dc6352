import type { ErrorCode } from '../../errors.ts'
import type { App, Fn, Node, Trigger } from './objects.ts'

/** What applying a command came to: the object as it is now, or the conflict, as a value. */
export type Outcome =
  | { readonly ok: true; readonly object: App | Fn | Trigger | Node | null }
  | { readonly ok: false; readonly code: ErrorCode }

/** A row that a command changed; `null` says that it is gone. Feeds what is kept in memory. */
export type Change =
  | { readonly kind: 'app'; readonly id: string; readonly row: App | null }
  | { readonly kind: 'fn'; readonly id: string; readonly row: Fn | null }
  | { readonly kind: 'trigger'; readonly id: string; readonly row: Trigger | null }
  | { readonly kind: 'node'; readonly id: number; readonly row: Node | null }
  /** Any other row; `id` names its table, for `Store.onTable`. */
  | { readonly kind: 'table'; readonly id: string; readonly row?: never }

export interface Applied {
  readonly outcome: Outcome
  /** Every row that changed or went, in the order it happened. Empty when nothing changed. */
  readonly changes: readonly Change[]
}
